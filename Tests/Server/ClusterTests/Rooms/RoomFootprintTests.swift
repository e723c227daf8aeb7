import Testing

extension RealProcesses {
    @Suite(.enabled(if: Python.has("socket"), "needs Python"))
    struct RoomFootprintTests {
        @Test("a room with one message takes at most 300 bytes of each node's memory, also after a restart", .thorough)
        func bytesPerRoom() async throws {
            let result = try await Python.run("Rooms/room_memory.py", [try Executable.vencejo()], within: 600)
            #expect(result.lines.last == "passed", "\(result.lines.suffix(40).joined(separator: "\n"))")
        }
    }
}
