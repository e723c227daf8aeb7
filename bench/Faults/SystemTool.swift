import Glibc

/// Runs system programs that cause faults, such as ip, nft and mount.
enum SystemTool {
    /// Runs a program to completion, and returns its output.
    @discardableResult
    static func run(_ arguments: String...) throws -> String { try run(arguments) }

    @discardableResult
    static func run(_ arguments: [String]) throws -> String {
        guard let program = find(arguments[0]) else { throw BenchError("no \(arguments[0]) found") }
        var ends: [Int32] = [0, 0]
        guard pipe(&ends) == 0 else { throw BenchError("no pipe: \(lastError())") }
        defer { close(ends[0]) }
        let writer = Spawner.Stream.descriptor(ends[1])
        let spawner = Spawner(input: .null, output: writer, error: writer, startsProcessGroup: false)
        let child: pid_t
        do {
            defer { close(ends[1]) }
            child = try spawner.start([program] + arguments.dropFirst())
        }
        let text = output(ends[0])
        guard ExitStatus.wait(for: child).shellCode == 0 else {
            throw BenchError(
                "\(arguments.joined(separator: " ")): \(text.trimmed)"
            )
        }
        return text
    }

    private static func output(_ descriptor: Int32) -> String {
        var bytes: [UInt8] = []
        var buffer = [UInt8](repeating: 0, count: 16384)
        while true {
            let count = read(descriptor, &buffer, buffer.count)
            if count > 0 {
                bytes.append(contentsOf: buffer[..<count])
            } else if count == 0 || errno != EINTR {
                return String(decoding: bytes, as: UTF8.self)
            }
        }
    }

    /// Searches the PATH and the directories of administration programs.
    static func find(_ name: String) -> String? {
        for folder in ["", "/usr/sbin/", "/sbin/"] {
            if let found = findExecutable(folder + name) { return found }
        }
        return nil
    }
}
