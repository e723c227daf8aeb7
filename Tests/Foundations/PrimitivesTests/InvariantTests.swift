import Primitives
import Testing

@Suite struct InvariantTests {
    @Test("an invariant that holds does not evaluate its values")
    func holds() {
        var evaluations = 0
        func values() -> String {
            evaluations += 1
            return ""
        }
        invariant(true, "nothing is wrong", values())
        #expect(evaluations == 0)
    }

    @Test("a violated invariant stops the process, and prints its rule, its values and its place")
    func violated() async throws {
        let result = try await #require(processExitsWith: .failure, observing: [\.standardErrorContent]) {
            let (entry, last) = (7, 3)
            invariant(entry == last + 1, "entries are contiguous", "entry \(entry), last \(last)")
        }
        let output = String(decoding: result.standardErrorContent, as: UTF8.self)
        #expect(output.contains("invariant violated: entries are contiguous (entry 7, last 3)"))
        #expect(output.contains("InvariantTests.swift:"))
    }
}
