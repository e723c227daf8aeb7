import CPosixShims
import Foundation
import Glibc

/// A program that a test has started. It inherits only its standard streams.
///
/// Foundation's `Process.run` can crash in a process with many descriptors (swift-corelibs-foundation, #5472).
package struct SpawnedProgram: Sendable {
    private let id: pid_t

    /// - Parameters:
    ///   - command: the program, which may be on the `PATH`, and its arguments.
    ///   - streams: the descriptors for the standard streams, by their numbers. The others are `/dev/null`.
    package init(
        _ command: [String],
        in directory: String? = nil,
        environment: [String: String] = ProcessInfo.processInfo.environment,
        streams: [Int32: Int32]
    ) throws {
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        for number in STDIN_FILENO...STDERR_FILENO {
            if let source = streams[number] {
                posix_spawn_file_actions_adddup2(&actions, source, number)
            } else {
                posix_spawn_file_actions_addopen(&actions, number, "/dev/null", O_RDWR, 0)
            }
        }
        vencejo_spawn_close_from(&actions, STDERR_FILENO + 1)
        let words: [String] = ["env", "--chdir", directory ?? "."] + command
        let arguments: [UnsafeMutablePointer<CChar>?] = words.map { strdup($0) } + [nil]
        let variables: [UnsafeMutablePointer<CChar>?] = environment.map { strdup("\($0)=\($1)") } + [nil]
        defer { for pointer in arguments + variables { free(pointer) } }
        var id: pid_t = 0
        let code = posix_spawn(&id, "/usr/bin/env", &actions, nil, arguments, variables)
        guard code == 0 else { throw POSIXError(POSIXErrorCode(rawValue: code) ?? .EIO) }
        self.id = id
    }

    /// Waits for the end, and returns the exit status as a shell reports it. Call it once.
    @discardableResult
    package func wait() -> Int32 {
        var status: Int32 = 0
        while waitpid(id, &status, 0) < 0 { precondition(errno == EINTR, "nobody else waits for the child") }
        return status & 0x7F == 0 ? status >> 8 : 128 + status & 0x7F
    }
}
