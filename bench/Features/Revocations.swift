import ArgumentParser
import FoundationEssentials

struct Revocations: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Revokes many users, and compares the cost of a revocation and of a login before and after."
    )

    @Option(help: "Users to revoke. Their names are as long as UUIDs.")
    var users = 500_000
    @Option(help: "Revocations and logins in each measurement.")
    var sample = 5000
    @OptionGroup var servers: ServerOptions
    @OptionGroup var output: OutputOptions
    @OptionGroup var limits: ThresholdOptions

    func validate() throws {
        try requireOption("sample", sample, in: 1...10_000)
        try requireOption("users", users, in: 2 * sample...1_000_000)
    }

    func run() throws {
        let (binary, workspace) = (try servers.findVencejo(), try servers.makeWorkspace())
        let meter = try CostMeter(countsInstructions: false, in: workspace)
        let cluster = try VencejoCluster(
            name: "revocations",
            nodeCount: 1,
            binary: binary,
            workspace: workspace,
            places: [VencejoCluster.Place(launcher: meter.launcher)]
        ) { $0.tokenSecret = "known-to-the-backend-0123456789abcdef" }
        defer { cluster.stop() }
        let server = cluster.servers[0]
        let token = try Admission.makeToken(binary, "\(workspace.path)/revocations/cluster.toml")
        var progress = Progress()
        func logins() throws -> Double {
            let rounds = try (0..<5).map { _ in
                try meter.cost(to: server) {
                    try Admission.connect(max(1, sample / 5), inFlight: 1, with: token, isGood: true, to: cluster)
                }
            }
            return (median(rounds) ?? .nan) / Double(max(1, sample / 5))
        }
        func revoke(_ numbers: Range<Int>, atOnce: Int = 1) throws -> Double {
            let port = cluster.file.nodes[0].adminPort
            let sockets = try (0..<atOnce).map { _ in try BlockingSocket(port: port, timeoutMilliseconds: 12_000) }
            let cost = try meter.cost(to: server) {
                for first in stride(from: numbers.lowerBound, to: numbers.upperBound, by: atOnce) {
                    let used = sockets.prefix(numbers.upperBound - first)
                    for socket in used { try Self.revoke(UUID().uuidString, over: socket) }
                    for socket in used { try Self.awaitAnswer(on: socket) }
                    progress.show("revoking", Double(first) / Double(users))
                }
            }
            return cost / Double(max(1, numbers.count))
        }
        let before = (login: try logins(), revocation: try revoke(0..<sample), bytes: server.ownBytes())
        _ = try revoke(sample..<users - sample, atOnce: 48)
        let after = (revocation: try revoke(users - sample..<users), login: try logins(), bytes: server.ownBytes())
        progress.finish()
        var report = BenchmarkReport("revocations", ["users": users, "sample": sample], measurements: [])
        let costs = [("revocation", before.revocation, after.revocation), ("login", before.login, after.login)]
        report.details = [
            BenchmarkReport.Detail(
                title: "The node's CPU time in µs",
                columns: ["for one", "at first", "with all revocations", "ratio"],
                rows: costs.map { [$0, format($1), format($2), format($2 / $1)] }
            ),
            BenchmarkReport.Detail(
                title: "The node's memory",
                columns: ["bytes per revocation"],
                rows: [[format((Double(after.bytes) - Double(before.bytes)) / Double(users - sample))]]
            ),
        ]
        try output.finish(report, limits.thresholds)
    }

    private static func revoke(_ user: String, over socket: BlockingSocket) throws {
        let request = "POST /revoke?user=\(user) HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n"
        socket.input = []
        guard socket.send(Array(request.utf8)) else { throw BenchError("the node has closed the connection") }
    }

    private static func awaitAnswer(on socket: BlockingSocket) throws {
        while socket.receive() > 0 {
            guard let (status, body) = AdminPort.parse(socket.input), !body.isEmpty else { continue }
            if status == 200 { return }
            throw BenchError("a revocation was refused: \(String(decoding: body, as: UTF8.self))")
        }
        throw BenchError("the node has not answered a revocation")
    }
}
