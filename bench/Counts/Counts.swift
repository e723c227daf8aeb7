import ArgumentParser
import FoundationEssentials

struct Counts: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Counts the instructions and allocations of everyday operations, under valgrind.",
        discussion: """
            The counts cover all threads of all nodes, but not the kernel. They need a release build with its symbols. \
            Those of one node repeat within a few percent, even on a busy machine. Timers fire far more often per \
            operation under valgrind, so their instructions are shown apart.
            """
    )

    @Option(help: "Rows separated by commas; by default all.")
    var works: String?
    @Option(help: "Nodes of the cluster.")
    var nodes = 1
    @Option(help: "Shards of each node.")
    var threads = 1
    @Option(help: "Fail if a count is over 5 % above that in this report, which --json has written.")
    var recorded: String?
    @Option(help: "Keep the profiles in this folder, for callgrind_annotate or KCachegrind.")
    var profiles: String?
    @OptionGroup var servers: ServerOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        try requireOption("nodes", nodes, in: 1...5)
        try requireOption("threads", threads, in: 1...16)
        _ = try chosenWorks()
    }

    private func chosenWorks() throws -> [CountedWork] {
        guard let works else { return CountedWork.all }
        return try parseNames(works, of: "work") { name in CountedWork.all.first { $0.name == name } }
    }

    private func readRecords(at path: String) throws -> [Count] {
        guard let data = FileManager.default.contents(atPath: path),
            let report = try? JSONDecoder().decode(BenchmarkReport.self, from: data)
        else { throw BenchError("\(path) is not a report: write one with bench counts --json") }
        return Count.all(in: report)
    }

    func run() throws {
        let (works, records) = (try chosenWorks(), try recorded.map(readRecords))
        if let profiles { try FileManager.default.createDirectory(atPath: profiles, withIntermediateDirectories: true) }
        var progress = Progress()
        let binary = try servers.findVencejo()
        var counts: [Count] = []
        var breaches: [String] = []
        for setup in CountSetup.allCases where works.contains(where: { $0.setup == setup }) {
            progress.announce("starting the nodes", Double(counts.count) / Double(works.count))
            let workspace = try servers.makeWorkspace()
            let scene = try CountScene(setup, nodes: nodes, threads: threads, binary: binary, workspace: workspace)
            defer { scene.stop() }
            for work in works where work.setup == setup {
                progress.announce(work.name, Double(counts.count) / Double(works.count))
                var count = try scene.count(work, keepingProfilesIn: profiles)
                // A disturbance can only add turns, and so instructions.
                for _ in 0..<2 where records.map({ !count.breaches(of: $0).isEmpty }) == true {
                    count = try scene.count(work, keepingProfilesIn: profiles)
                }
                counts.append(count)
                breaches += records.map(count.breaches) ?? []
            }
        }
        progress.finish()
        let report = BenchmarkReport(
            "counts",
            ["nodes": nodes, "threads": threads],
            details: [Count.table(of: counts)],
            breaches: breaches
        )
        try output.finish(report, Thresholds())
    }
}
