import Keys
import Primitives
import RESP
import RedisBackplane
import Rooms

@testable import Hubs

/// An in-memory Redis built on Vencejo's own `Keyspace`, which is tested against redis-server. A replica is a
/// point-in-time snapshot, so a test controls how much of the tail a failover loses.
final class ModelRedis {
    var keys = Keyspace(seed: 1)
    var id: String
    var former = String(repeating: "0", count: 40)
    var run: String
    var isReplica = false
    var isLogged = false
    var loadedKeys = 0
    /// `INFO` and `CONFIG` are refused.
    var isSilent = false
    private static let commands = Dictionary(uniqueKeysWithValues: Command.onKeys.map { ($0.name, $0) })
    /// The versions that `WATCH` sees, for streams whose latest changes it does not detect.
    private var watched: [[UInt8]: UInt64] = [:]

    init(_ id: String) {
        self.id = id
        run = "run of \(id)"
        keys.now = 1_700_000_000_000
    }

    /// Returns a replica with a snapshot of the current keys.
    func replica(_ run: String) -> ModelRedis {
        let copy = ModelRedis(id)
        copy.keys = keys
        copy.run = run
        copy.isReplica = true
        return copy
    }

    /// `REPLICAOF NO ONE`
    func promote(_ id: String) {
        former = self.id
        self.id = id
        isReplica = false
    }

    private var info: String {
        "# Server\r\nrun_id:\(run)\r\n# Replication\r\nrole:\(isReplica ? "slave" : "master")\r\n"
            + "master_replid:\(id)\r\nmaster_replid2:\(former)\r\nrdb_last_load_keys_loaded:\(loadedKeys)\r\n"
    }
    var history: ServerHistory { ServerHistory(info: info) }

    func answer(_ command: RESPCommand) -> RESPValue {
        switch command.name {
        case "INFO": return isSilent ? .error("NOPERM info") : .bulk(Array(info.utf8))
        case "CONFIG":
            let yes = isLogged ? ("yes", "always") : ("no", "everysec")
            return isSilent
                ? .error("NOPERM config")
                : .map([.simple("appendonly"), .simple(yes.0), .simple("appendfsync"), .simple(yes.1)])
        case "PUBLISH": return .integer(0)
        default: break
        }
        let words = command.arguments.map { Array($0.bytes) }
        guard let called = ModelRedis.commands[command.name.lowercased()] else {
            return .error("ERR unknown command \(command.name)")
        }
        let isWrite = (words.count > 1 ? called.subcommand(words[1]) ?? called : called).flags.contains(.write)
        if isReplica, isWrite {
            return .error("READONLY You can't write against a read only replica.")
        }
        // redis-server's `WATCH` notices neither XSETID nor XGROUP, except where a stream is created.
        let isUnnoticed = ["XSETID", "XGROUP"].contains(command.name) && !command.arguments.contains("MKSTREAM")
        let key = words.dropFirst(command.name == "XGROUP" ? 2 : 1).first ?? []
        let version = isWrite ? version(of: key) : 0
        let former = keys.watchVersion(0, key)
        var writer = RESPWriter(version: 3)
        keys.execute(StoredCall(words), &writer)
        if isWrite, keys.watchVersion(0, key) != former { watched[key] = isUnnoticed ? version : nil }
        var parser = RESPReplyParser()
        var position = 0
        let reply = writer.bytes.withUnsafeBytes { try? parser.next($0, from: &position) }
        return reply ?? .error("ERR unreadable reply")
    }

    func callAsFunction(_ line: String) -> RESPValue {
        answer(RESPCommand(line.split(separator: " ").map { RESPArgument(String($0)) }))
    }

    func version(of key: [UInt8]) -> UInt64 { watched[key] ?? keys.watchVersion(0, key) }
}

/// A node's backplane connected to a `ModelRedis`. Its one hub has one subscriber, which resubscribes after a reset.
final class ModelNode {
    struct Heard: Hashable {
        var epoch: UInt64
        var offset: UInt64
        var payload: String
    }

    let core: Backplane
    let room: RoomName
    private(set) var heard: [Heard] = []
    private(set) var acknowledged: [Heard] = []
    private(set) var resets = 0
    /// Where subscribers without a position were last told to continue.
    private(set) var change: EpochChange?
    private(set) var replies: [FetchReply] = []
    private(set) var disconnects: [String] = []
    /// The room's epoch and next offset, as the hub was told when it registered.
    private(set) var head: RoomHead?
    /// Transactions pause between their reads and their writes, until `finish`.
    var holdsTransactions = false
    /// Called once, in the middle of a transaction's reads.
    var duringLook: (() -> Void)?
    private var held: [(id: UInt64, next: [RESPCommand], watched: [[UInt8]: UInt64])] = []
    private var server: ModelRedis?
    private var read: RESPCommand?
    private var payloads: [UInt64: String] = [:]
    private var commands: UInt64 = 0
    private var now = Instant(nanoseconds: 1_000_000_000)
    var wall: Timestamp

    init(_ name: String, room: String = "r", wall: Timestamp = 1000, retention: UInt64 = 0) {
        var settings = BackplaneSettings()
        settings.node = name
        settings.namespaces = NamespaceTable([NamespacePolicy(retentionCount: 100, retentionMilliseconds: retention)])
        core = Backplane(settings: settings, now: now, wall: wall)
        self.room = RoomName(room)
        self.wall = wall
    }

    func connect(_ server: ModelRedis, at address: String = "a:1", witness: ServerHistory? = nil) {
        lose()
        self.server = server
        pass(60_000)
        core.onConnected(server: address, witness: witness)
        settle()
        pass(1000)
    }

    /// Drops the link and everything in flight on it.
    func lose() {
        guard server != nil else { return }
        server = nil
        read = nil
        held = []
        core.onLinkLost("lost")
        pass(0)
    }

    func pass(_ milliseconds: UInt64) {
        now = now + .milliseconds(milliseconds)
        core.advance(now: now, wall: wall)
        core.tick()
        settle()
    }

    func subscribe() { notify(.register(hub: 1, PartitionID(0), room, count: 1)) }

    func notify(_ request: RoomRequest) {
        core.receive(request)
        settle()
    }

    func publish(_ payload: String) {
        commands += 1
        payloads[commands] = payload
        let body = MessageBody(payload: Array(payload.utf8)[...]).encoded()[...]
        let command = PublishCommand(room: room, idempotencyKey: [], body: body).encoded()[...]
        let token = RequestToken(session: SessionID(slot: 1, generation: 1), command: commands)
        notify(.publish(hub: 1, token, PartitionID(0), command: command, deadline: .distantFuture, isCounted: false))
    }

    /// Fetches the room's history from an offset.
    func history(from offset: UInt64, consumer: String = "") -> FetchReply? {
        replies = []
        notify(
            .fetch(
                hub: 1,
                RoomRequest.Fetch(
                    token: 1,
                    partition: PartitionID(0),
                    room: room,
                    linearizable: true,
                    epoch: 0,
                    from: offset,
                    limit: 100,
                    consumer: Array(consumer.utf8)
                )
            )
        )
        return replies.first
    }

    /// Resumes paused transactions.
    func finish() {
        let ready = held
        held = []
        for (id, next, watched) in ready { core.onPoolReply(id, execute(next, watched)) }
        settle()
    }

    /// Performs the backplane's directives until there are none left.
    func settle() {
        core.settle()
        while !core.output.isEmpty {
            let directives = core.output
            core.output = []
            for directive in directives { perform(directive) }
            core.settle()
        }
        guard let server, let command = read else { return }
        // What others have appended in the meantime.
        let value = server.answer(command)
        guard value != .null else { return }
        read = nil
        core.onReply(.reader(0), value)
        settle()
    }

    private func perform(_ directive: BackplaneDirective) {
        switch directive {
        case .hub(_, let message): hear(message)
        case .disconnect(let reason): disconnects.append(reason)
        default: break
        }
        guard let server else { return }
        switch directive {
        case .send(.subscriber, let command, _):
            for name in command.arguments.dropFirst() {
                core.onSubscriber(.push([.simple(command.name.lowercased()), .bulk(Array(name.bytes)), .integer(1)]))
            }
        case .send(.reader(_), let command, _):
            // Without BLOCK: `settle` asks again.
            read = RESPCommand(Array(command.arguments.prefix(3)) + command.arguments.dropFirst(5))
        case .send(let connection, let command, _): core.onReply(connection, server.answer(command))
        case .pool(let id, let commands) where commands.first?.name == "XADD":
            // Wakes up the reader.
            core.onPoolReply(id, commands.map { server.answer($0) })
            guard read != nil else { return }
            read = nil
            core.onReply(.reader(0), .null)
        case .pool(let id, let commands): core.onPoolReply(id, commands.map { server.answer($0) })
        case .transact(let id, let commands):
            let keys = commands[0].arguments.dropFirst().map { Array($0.bytes) }
            let watched = Dictionary(uniqueKeysWithValues: keys.map { ($0, server.version(of: $0)) })
            var answers: [RESPValue] = [.simple("OK")]
            for command in commands.dropFirst() {
                answers.append(server.answer(command))
                let interruption = duringLook
                duringLook = nil
                interruption?()
            }
            let next = core.onTransaction(id, answers)
            if holdsTransactions { return held.append((id, next, watched)) }
            core.onPoolReply(id, execute(next, watched))
        default: break
        }
    }

    /// Runs MULTI … EXEC if the watched keys are unchanged.
    private func execute(_ commands: [RESPCommand], _ watched: [[UInt8]: UInt64]) -> [RESPValue]? {
        guard let server else { return nil }
        precondition(commands.first?.name == "MULTI" && commands.last?.name == "EXEC")
        let queued = [RESPValue](repeating: .simple("QUEUED"), count: commands.count - 2)
        guard watched.allSatisfy({ server.version(of: $0) == $1 }) else { return [.simple("OK")] + queued + [.null] }
        return [.simple("OK")] + queued + [.array(commands.dropFirst().dropLast().map { server.answer($0) })]
    }

    private func hear(_ message: HubMessage) {
        switch message {
        case .registered(_, let head, _, _): self.head = head
        case .roomReset(_, let change):
            resets += 1
            self.change = change
            core.receive(.unregister(hub: 1, PartitionID(0), room, count: 1))
            core.receive(.register(hub: 1, PartitionID(0), room, count: 1))
        case .publications(_, let epoch, let publications):
            heard += publications.map { publication in
                let payload = (try? MessageBody(decoding: publication.body))?.payload ?? []
                return Heard(
                    epoch: epoch,
                    offset: publication.offset,
                    payload: String(decoding: payload, as: UTF8.self)
                )
            }
        case .published(let token, .success(.appended(let position))):
            let payload = payloads[token.command] ?? ""
            acknowledged.append(Heard(epoch: position.epoch, offset: position.offset, payload: payload))
        case .fetched(_, _, .success(let reply)): replies.append(reply)
        default: break
        }
    }
}
