import Testing

extension RealProcesses {
    @Suite(.enabled(if: Python.has("socket"), "needs Python"))
    struct ResumeStormTests {
        private func run(clients: Int, rooms: Int, _ options: String...) async throws {
            let arguments = [try Executable.vencejo(), "\(clients)", "\(rooms)"] + options
            let result = try await Python.run("Rooms/resume_storm.py", arguments, within: 600)
            #expect(result.lines.last == "passed", "\(result.lines.suffix(40).joined(separator: "\n"))")
        }

        @Test("the clients of a killed node resume at once, and no healthy node is suspected")
        func fewClients() async throws { try await run(clients: 250, rooms: 20, "--patient") }

        @Test("so do 10,000 clients with 20 rooms each", .thorough)
        func manyClients() async throws { try await run(clients: 10_000, rooms: 20) }

        @Test("so do 200 pages with 1,000 rooms each", .thorough)
        func manyRooms() async throws { try await run(clients: 200, rooms: 1000) }
    }
}
