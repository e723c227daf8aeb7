import Foundation
import TestKit
import Testing

extension RealProcesses {
    @Suite(
        .disabled(if: ProcessInfo.processInfo.environment["VENCEJO_SANITIZED"] != nil, "it needs all addresses")
    )
    struct FullMemoryTests {
        /// Small nodes have the least reserve for a replay, and large ones for their snapshots.
        @Test(
            "three nodes that are full of rooms, then of keys, serve them, restart, and take writes again",
            .thorough,
            arguments: ["384", "1024"]
        )
        func drill(mebibytes: String) async throws {
            let result = try await Python.run(
                "Rooms/full_memory.py",
                [try Executable.vencejo(), mebibytes],
                within: 3600
            )
            #expect(result.lines.last == "passed", "\(result.lines.suffix(60).joined(separator: "\n"))")
        }
    }
}
