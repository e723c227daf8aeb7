import Primitives
import RESP

/// Independent commands, each of which goes to the server of its key and follows redirects. They are sent in rounds,
/// one pipeline per server, so commands for the same key stay in order.
final class RoutedRequest {
    struct Pipeline {
        let server: BackplaneServer
        fileprivate(set) var commands: [RESPCommand] = []
        fileprivate var rows: [Int] = []
    }

    private let commands: [RESPCommand]
    private let deadline: Instant
    private let completion: (RedisResult) -> Void
    private var replies: [RESPValue]
    private var open: [Int]
    /// The servers that `ASK` has named, by row.
    private var importers: [Int: RedisAddress] = [:]
    private var pipelinesInFlight = 0
    private var rounds = 0
    private var failure: RedisError?

    init(_ commands: [RESPCommand], deadline: Instant, completion: @escaping (RedisResult) -> Void) {
        precondition(!commands.isEmpty)
        self.commands = commands
        self.deadline = deadline
        self.completion = completion
        replies = Array(repeating: .null, count: commands.count)
        open = Array(commands.indices)
    }

    /// A `MOVED` and an `ASK` are followed at once. After that, the cluster needs time to settle.
    var needsPause: Bool { rounds >= 3 }

    func nextRound(_ table: ServerTable) -> [Pipeline] {
        var pipelines: [Pipeline] = []
        for row in open.sorted() {
            let importer = importers[row].map(table.server)
            let owner = commands[row].routingKey.map { table.owner(of: Int(HashSlot.slot(of: $0))) }
            let server = importer ?? owner ?? table.anyServer
            let index = pipelines.firstIndex { $0.server === server } ?? pipelines.count
            if index == pipelines.count { pipelines.append(Pipeline(server: server)) }
            pipelines[index].rows.append(row)
            pipelines[index].commands.append(importer == nil ? commands[row] : commands[row].asking)
        }
        open = []
        importers = [:]
        pipelinesInFlight = pipelines.count
        rounds += 1
        return pipelines
    }

    /// Returns true if the round is over and another one is needed.
    func onReply(to pipeline: Pipeline, _ result: RedisResult, _ table: ServerTable) -> Bool {
        if case .failure(let error) = result { failure = error }
        for (row, reply) in zip(pipeline.rows, (try? result.get()) ?? []) {
            replies[row] = reply
            guard pipeline.server.core.settings.topology == .cluster else { continue }
            if let redirect = Redirect(reply, from: pipeline.server.address) {
                table.follow(redirect, from: pipeline.server, room: nil)
                if redirect.isTemporary { importers[row] = redirect.target }
                open.append(row)
            } else if reply.errorText?.hasPrefix("TRYAGAIN") == true {
                open.append(row)
            }
        }
        pipelinesInFlight -= 1
        guard pipelinesInFlight == 0 else { return false }
        if let row = open.first, failure == nil {
            guard table.now >= deadline else { return true }
            failure = .unavailable("a slot is still moving (\(replies[row].errorText ?? ""))")
        }
        completion(failure.map { .failure($0) } ?? .success(replies))
        return false
    }

    func fail(_ error: RedisError) { completion(.failure(error)) }
}
