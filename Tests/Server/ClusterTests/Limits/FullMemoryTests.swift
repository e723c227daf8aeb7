import Foundation
import TestKit
import Testing

extension RealProcesses {
    @Suite(
        .disabled(if: ProcessInfo.processInfo.environment["VENCEJO_SANITIZED"] != nil, "it needs all addresses")
    )
    struct FullMemoryTests {
        @Test("three nodes that are full of rooms, then of keys, serve them, restart, and take writes again", .thorough)
        func drill() async throws {
            let result = try await Python.run("Rooms/full_memory.py", [try Executable.vencejo(), "1024"], within: 3600)
            #expect(result.lines.last == "passed", "\(result.lines.suffix(60).joined(separator: "\n"))")
        }
    }
}
