import ArgumentParser
import FoundationEssentials

/// Measures how punctual scheduled messages are while nodes die, and checks that each arrives once.
struct Schedule: ParsableCommand {
    static let configuration = CommandConfiguration(abstract: "Schedules messages, and kills nodes while they are due.")

    @Option(help: "Scheduled messages, in 64 rooms.")
    var messages = 100_000
    @Option(help: "Seconds over which the due times are spread.")
    var seconds = 20
    @Option(help: "Nodes to kill and restart during the run, one at a time.")
    var kills = 2
    @OptionGroup var servers: ServerOptions
    @OptionGroup var output: OutputOptions

    private static let rooms = 64

    func validate() throws {
        guard (1...1_000_000).contains(messages), kills >= 0, seconds >= max(1, 5 * kills) else {
            throw ValidationError("--messages must be 1 to 1000000, and each kill needs 5 of the --seconds")
        }
    }

    private var wall: Double { Date().timeIntervalSince1970 * 1000 }

    func run() throws {
        let cluster = try VencejoCluster("schedule", nodes: 3, [], servers, try servers.makeWorkspace())
        defer { cluster.stop() }
        let subscriber = try BlockingClient(cluster.file.nodes[0])
        for room in 0..<Schedule.rooms { try subscriber.ask(#""subscribe":{"channel":"later\#(room)"}"#) }
        let start = Int(wall) + 1000 + messages / 20
        func due(_ number: Int) -> Int { start + number * seconds * 1000 / messages }
        for first in stride(from: 0, to: messages, by: 1000) {
            let commands = (first..<min(messages, first + 1000)).map {
                #"{"publish":{"channel":"later\#($0 % Schedule.rooms)","data":\#($0),"publish_at_ms":\#(due($0))}}"#
            }
            let body = #"{"parallel":true,"commands":[\#(commands.joined(separator: ","))]}"#
            guard let answer = AdminPort.call("/api/batch", body, cluster.file.nodes[1]), answer.status == 200,
                !String(decoding: answer.body, as: UTF8.self).contains("error")
            else { throw BenchError("a batch of messages was not scheduled") }
        }
        var figures = Figures()
        if wall > Double(start) {
            figures.breaches.append("the first messages were due before the last were scheduled")
        }
        var lateness = [Double?](repeating: nil, count: messages)
        var (arrived, doubled, killed) = (0, 0, 0)
        var dead: (server: ServerProcess, since: Double)?
        while arrived < messages, let push = try? subscriber.next() {
            guard let number = push.member("data").flatMap({ Int($0) }) else { continue }
            let now = wall
            if lateness[number] == nil { arrived += 1 } else { doubled += 1 }
            lateness[number] = now - Double(due(number))
            if let (server, since) = dead, now > since + 1000 {
                try server.start()
                dead = nil
            } else if killed < kills, dead == nil, arrived > messages * (2 * killed + 1) / (2 * kills) {
                dead = (cluster.servers[1 + killed % 2], now)
                dead?.server.kill()
                killed += 1
            }
        }
        for (name, percent) in [("p50", 50.0), ("p99", 99.0), ("at most", 100.0)] {
            guard let value = percentile(percent, of: lateness.compactMap { $0 }) else { break }
            figures.add("late at a subscriber, \(name)", value, "ms")
        }
        figures.add("lost", Double(messages - arrived))
        figures.add("doubled", Double(doubled))
        if arrived < messages || doubled > 0 { figures.breaches.append("messages were lost or duplicated") }
        let report = figures.report("schedule", ["messages": messages, "seconds": seconds, "kills": killed])
        try output.finish(report, Thresholds())
    }
}
