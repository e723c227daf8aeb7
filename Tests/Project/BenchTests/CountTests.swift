import Testing

@testable import bench

@Suite struct CountTests {
    /// `work` calls `malloc` twice, and `realloc`, which calls `malloc` itself. A tick calls `work`.
    private let profile = CallgrindProfile(
        """
        events: Ir
        summary: 1190

        fn=(1) work
        0 1000
        cfn=(2) malloc
        calls=2 0
        +1 80
        cfn=(3) realloc
        calls=1 0
        * 60

        fn=(2)
        0 120

        fn=(3)
        0 20
        cfn=(2)
        calls=1 0
        -1 40

        fn=(4) $s10EventLoops6TickerC4beat33_ABCLLyyF
        0 50
        cfn=(1)
        calls=1 0
        0 140
        """
    )

    @Test func aProfileCountsEachInstructionAndAllocationOnce() {
        #expect(profile.instructions == 1190)
        #expect(profile.allocations == 3)
    }

    @Test func timersAreCountedApartWithWhatTheyCall() {
        let count = Count(work: "get", profile, operations: 10)
        #expect(count == Count(work: "get", instructions: 100, allocations: 0.3, timerInstructions: 19))
    }

    @Test func aCountFailsFromFivePercentAboveItsRecord() {
        let table = Count.table(of: [Count(work: "get", instructions: 10_000, allocations: 20)])
        let records = Count.all(in: BenchmarkReport("counts", [:], details: [table]))
        #expect(Count(work: "get", instructions: 10_500, allocations: 40).breaches(of: records).isEmpty)
        #expect(Count(work: "get", instructions: 10_501, allocations: 0).breaches(of: records).count == 1)
        #expect(Count(work: "set", instructions: 0, allocations: 0).breaches(of: records) == ["set has no record"])
    }
}
