import Glibc
import NIOCore

/// The file of a listening Unix socket.
package struct SocketFile: Sendable {
    let path: String
    private let permissions: mode_t

    package init(path: String, permissions: UInt32) {
        self.path = path
        self.permissions = permissions
    }

    /// Removes any socket file that a killed process has left at `path`, and returns the address to bind to. A socket
    /// that is in use stays, as does any other kind of file, so that binding fails.
    func claim() throws -> SocketAddress {
        let address = try SocketAddress(unixDomainSocketPath: path)
        var status = stat()
        guard lstat(path, &status) == 0, status.st_mode & S_IFMT == S_IFSOCK else { return address }
        let probe = socket(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue), 0)
        defer { close(probe) }
        if address.withSockAddr({ connect(probe, $0, socklen_t($1)) }) != 0, errno == ECONNREFUSED { remove() }
        return address
    }

    /// Gives the file its `permissions`. Returns false, with `errno` set, if that fails.
    func protect() -> Bool { chmod(path, permissions) == 0 }

    func remove() { unlink(path) }
}
