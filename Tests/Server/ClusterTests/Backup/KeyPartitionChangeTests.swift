import Testing

extension RealProcesses {
    @Suite(.enabled(if: Python.hasRedis, "needs a Python with redis")) struct KeyPartitionChangeTests {
        @Test("a restore moves every key from 1 partition into 4 and then into 2, but only with its flag")
        func upAndDown() async throws {
            let result = try await Python.run("Redis/key_partitions.py", [try Executable.vencejo()])
            #expect(result.lines.last == "passed", "\(result.lines.suffix(30).joined(separator: "\n"))")
        }
    }
}
