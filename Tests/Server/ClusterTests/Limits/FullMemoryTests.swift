import Foundation
import TestKit
import Testing

extension RealProcesses {
    @Suite(
        .disabled(if: ProcessInfo.processInfo.environment["VENCEJO_SANITIZED"] != nil, "it needs all addresses")
    )
    struct FullMemoryTests {
        @Test("three nodes that are full of rooms, and then of keys, serve them, restart, and take writes again")
        func drill() async throws {
            let arguments = [try Executable.vencejo()] + Effort.of([], thorough: ["1024"])
            let result = try await Python.run("Rooms/full_memory.py", arguments, within: Effort.of(600, thorough: 3600))
            #expect(result.lines.last == "passed", "\(result.lines.suffix(60).joined(separator: "\n"))")
        }
    }
}
