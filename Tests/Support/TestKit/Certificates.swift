import Foundation

/// A CA, and certificates for a server at 127.0.0.1 and for a client, created by `openssl` in a temporary directory
/// that is removed with this object.
package final class Certificates: Sendable {
    /// `openssl` failed or is not installed.
    struct Refused: Error {
        let arguments: [String]
    }

    static let executable = ["/usr/bin/openssl", "/usr/local/bin/openssl"].first {
        FileManager.default.isExecutableFile(atPath: $0)
    }
    package static var canBeMade: Bool { executable != nil }

    private let directory: TemporaryDirectory
    private static let key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "2"]

    package init() throws {
        directory = try TemporaryDirectory()
        try openssl(
            ["req", "-x509"] + Certificates.key + ["-subj", "/CN=authority", "-keyout", "ca.key", "-out", "ca.crt"]
        )
        try issue("server", "subjectAltName=IP:127.0.0.1")
        try issue("client", "subjectAltName=DNS:node")
    }

    /// A certificate issued by the CA, and its key: `name.crt` and `name.key`.
    package func issue(_ name: String, _ alternative: String, organizations: [String] = []) throws {
        try openssl(
            ["req", "-x509"] + Certificates.key
                + [
                    "-subj", organizations.map { "/O=\($0)" }.joined() + "/CN=\(name)", "-addext", alternative, "-CA",
                    "ca.crt", "-CAkey", "ca.key", "-addext",
                    "basicConstraints=critical,CA:FALSE", "-keyout", "\(name).key", "-out", "\(name).crt",
                ]
        )
    }

    package func path(_ name: String) -> String { "\(directory.path)/\(name)" }

    /// Runs `openssl` in the directory.
    package func openssl(_ arguments: [String]) throws {
        guard let executable = Certificates.executable,
            try runProgram(executable, arguments, in: directory.path).status == 0
        else { throw Refused(arguments: arguments) }
    }
}
