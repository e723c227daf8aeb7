import Harnesses
import Testing

@Suite struct HarnessTests {
    @Test("a harness accepts all of its samples, and some literals of the tests", arguments: Harness.all.map(\.name))
    func startingInputs(name: String) throws {
        let harness = try #require(Harness.all.first { $0.name == name })
        let samples = try harness.samples()
        for (number, sample) in samples.enumerated() {
            #expect(throws: Never.self, "sample \(number)") { try harness.run(sample) }
        }
        if harness.literalSources.isEmpty {
            #expect(!samples.isEmpty)
        } else {
            #expect(try harness.literals().contains(where: harness.accepts))
        }
    }

    @Test("a harness refuses what is not in its format", arguments: Harness.all.map(\.name))
    func garbage(name: String) throws {
        let harness = try #require(Harness.all.first { $0.name == name })
        #expect(!harness.accepts([UInt8](repeating: 0xff, count: 100)))
    }
}
