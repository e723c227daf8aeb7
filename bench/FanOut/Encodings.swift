import ArgumentParser

/// Measures one room whose subscribers use different encodings.
struct Encodings: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Compares JSON, Protobuf and compressed frames: bytes and processor time of a delivery.",
        discussion: """
            The publisher sends sentences in JSON through one node; a best-effort room sends them to all subscribers, \
            in the encoding that they negotiated. The others are compared with the first encoding.
            """
    )

    @Option(help: "Subscribers of the room.")
    var subscribers = 1000
    @Option(help: "Message size in bytes.")
    var size = 512
    @Option(help: "Messages in flight.")
    var inFlight = 16
    @Option(help: "Seconds per round.")
    var seconds = 2.0
    @Option(help: "Rounds; encodings alternate within each, and medians are reported.")
    var rounds = 3
    @Option(help: "Encodings separated by commas: \(Encoding.allCases.map(\.rawValue).joined(separator: ", ")).")
    var encodings = Encoding.allCases.map(\.rawValue).joined(separator: ",")
    @OptionGroup var servers: ServerOptions
    @OptionGroup var beside: BesideOptions
    @OptionGroup var output: OutputOptions
    @OptionGroup var limits: ThresholdOptions

    func validate() throws {
        try requireOption("subscribers", subscribers, in: 1...19_000)
        try requireOption("size", size, in: 64...60_000)
        try requireOption("in-flight", inFlight, in: 1...1024)
        try requireOption("seconds", seconds, above: 0)
        try requireOption("rounds", rounds, above: 0)
        _ = try chosen()
    }

    private func chosen() throws -> [Encoding] { try parseNames(encodings, of: "encoding") }

    func run() throws {
        let encodings = try chosen()
        let workspace = try servers.makeWorkspace()
        let clusters = try beside.programs(servers).map { program in
            let name = program.directory("encodings")
            return try VencejoCluster(name: name, nodeCount: 1, binary: program.binary, workspace: workspace) {
                $0.compresses = true
            }
        }
        // By binary, and then by encoding.
        var all = clusters.map { _ in [[FanoutRound.Result]](repeating: [], count: encodings.count) }
        var progress = Progress()
        for round in 0..<rounds {
            for (index, encoding) in encodings.enumerated() {
                let (done, total): (Int, Int) = (round * encodings.count + index, rounds * encodings.count)
                progress.show("\(encoding.rawValue), round \(round + 1)", Double(done) / Double(total))
                for program in clusters.turns(in: round) {
                    let load = FanoutRound(
                        backend: Deployment(clusters[program]),
                        room: ClusterFile.room("\(encoding.rawValue)-\(round)", bestEffort: true),
                        subscribers: subscribers,
                        size: size,
                        inFlight: inFlight,
                        seconds: seconds,
                        encoding: encoding,
                        filler: .words
                    )
                    all[program][index].append(try load.run())
                }
            }
        }
        progress.finish()
        for cluster in clusters { cluster.stop() }

        var table = BesideTable()
        for (index, encoding) in encodings.enumerated() where all.count > 1 {
            table.add(encoding.rawValue, own: all[0][index], beside: all[1][index])
        }
        var lines: [Measurement] = []
        for (encoding, results) in zip(encodings, all[0]) {
            var line = Fanout.summary(
                "\(size) bytes of JSON",
                encoding.rawValue,
                subscribers: subscribers,
                inFlight: inFlight,
                results
            )
            line.bytesPerDelivery = median(results.map(\.bytesPerDelivery))
            if let first = lines.first, let bytes = line.bytesPerDelivery, let cpu = line.cpuMicroseconds,
                let before = first.bytesPerDelivery, let cpuBefore = first.cpuMicroseconds, before > 0, cpuBefore > 0
            {
                line.remarks =
                    "\(format(bytes / before)) x the bytes and \(format(cpu / cpuBefore)) x the CPU of "
                    + "\(first.target), " + line.remarks
            }
            lines.append(line)
        }
        let report = BenchmarkReport(
            "encodings",
            ["rounds": rounds, "seconds": format(seconds)],
            measurements: lines,
            details: table.details
        )
        try output.finish(report, limits.thresholds)
    }
}
