import Testing

extension RealProcesses {
    @Suite(.enabled(if: Python.has("socket"), "needs Python"))
    struct HistoryCostTests {
        private func run(_ scenario: String...) async throws {
            let result = try await Python.run(
                "Rooms/history_costs.py",
                [try Executable.vencejo()] + scenario,
                within: 300
            )
            #expect(result.lines.last == "passed", "\(result.lines.suffix(40).joined(separator: "\n"))")
        }

        @Test("a page of a quiet room reads only its own blocks, also after a restart", .thorough)
        func pages() async throws { try await run("pages") }

        @Test("the last messages of 600 rooms are all answered after a restart")
        func crowd() async throws { try await run("crowd") }

        @Test(
            "the previous release and this one take turns on a directory while the level is pinned",
            .thorough,
            .enabled("VENCEJO_PREVIOUS lacks 0.6.0") { try await ContractDeployment.hasReleases(["0.6.0"]) }
        )
        func rollback() async throws {
            let earlier = try await ContractDeployment.release("0.6.0")
            try await run("rollback", try #require(earlier), "6")
        }
    }
}
