import Admin
import Broker
import ClientProtocol
import ClusterConfiguration
import EventLoops
import Glibc
import Hubs
import LogStorage
import Primitives
import Rooms
import Sessions

/// What a node does for an `ErasureClient`. All requests but `status` and `purge` go to the owner of `partition`.
///
/// | Request | Answer |
/// |---|---|
/// | `GET /erasure/status` | `ErasureStatus` |
/// | `POST /erasure/purge?partition=&messages=&erasures=` | Nothing. See `Broker.purgeKeys`. |
/// | The same with `messages=0` | Nothing. See `Broker.purgeFormerLog`. |
/// | `POST /erasure/erase?partition=&SUBJECT[&epoch=]` | `ErasureAnswer` |
/// | `GET /erasure/preview?partition=&SUBJECT[&epoch=]` | The same, but nothing is erased |
/// | `GET /erasure/search?partition=&user=[&after=]` | A page of the user's messages |
/// | `GET /erasure/letters?partition=[&after=]` | A page of all dead letters |
/// | `POST /erasure/finish?partition=&number=&time=[&searched]` | Nothing. See `RoomOperation.advanceErasures`. |
/// | `GET /erasure/ledger?partition=` | The partition's erasures |
///
/// A subject is `room=&offsets=1,2`, `room=&all` or `user=`. `room_hex` names a room that is not UTF-8.
package struct ErasureCalls: Sendable {
    /// What a request is about.
    private struct Subject: Sendable {
        let room: RoomName
        let scope: ErasureScope

        init?(_ parameters: [String: String], in partition: PartitionID, of map: PartitionMap) {
            if let user = parameters["user"] {
                guard !user.isEmpty else { return nil }
                room = map.someRoom(in: partition)
                scope = .user(UserKey(user: Array(user.utf8)))
                return
            }
            let text: [UInt8] = Array((parameters["room"] ?? "").utf8)
            let digits: [UInt8] = Array((parameters["room_hex"] ?? "").utf8)
            let name: [UInt8] = text.isEmpty ? Hex.decode(digits) ?? [] : text
            let words: [Substring] = (parameters["offsets"] ?? "").split(separator: ",")
            let offsets: [UInt64] = words.compactMap { UInt64($0) }
            let isWhole = parameters["all"] != nil
            guard !name.isEmpty, name.count <= 1024, offsets.count == words.count,
                offsets.count <= ErasureScope.offsetsMax, isWhole == offsets.isEmpty
            else { return nil }
            room = RoomName(name)
            scope = isWhole ? .room : .messages(offsets)
        }
    }

    private static let deletedRoom =
        ". For a room that was deleted after its messages had expired, see docs/operations/erasure.md#from-a-backend"

    private let node: any ErasureHost
    private let checkpoints: String
    private let passes = LogPasses()

    /// - Parameter checkpoints: the folder with the checkpoints of backups.
    package init(_ node: any ErasureHost, checkpoints: String) {
        self.node = node
        self.checkpoints = checkpoints
    }

    private var map: PartitionMap { PartitionMap(partitions: node.configuration.cluster.partitions) }

    package func answer(_ operation: String, _ parameters: [String: String]) async -> CommandOutcome {
        if operation == "status" { return .done(await status().json()) }
        if operation == "purge" { return await purge(parameters) }
        guard let number = UInt32(parameters["partition"] ?? ""), Int(number) < map.partitions else {
            return .invalid("partition must be the number of a partition of rooms")
        }
        let partition = PartitionID(number)
        if operation == "finish" { return await finish(partition, parameters) }
        let subject = Subject(parameters, in: partition, of: map)
        guard subject != nil || operation == "ledger" || operation == "letters" else {
            return .invalid("name a user, a room with offsets, or a room with all")
        }
        let digits = Array((parameters["epoch"] ?? "").utf8)
        let parsed: EpochField = EpochText.parse(digits[...]).map(EpochField.epoch) ?? EpochField.foreign
        let epoch: UInt64 = (digits.isEmpty ? EpochField.none : parsed).expected
        if operation == "erase", let subject { return await perform(.erase(subject.room, subject.scope, epoch: epoch)) }
        guard var state = await ownedState(of: partition) else {
            return .unavailable("this node does not own partition \(number)")
        }
        var answer = ErasureAnswer()
        if operation == "preview", let subject {
            let epochs = state.epochs(of: subject.room, reachedBy: subject.scope)
            answer.epochs = epochs.map { EpochText.of($0) }.joined(separator: ",")
            return result(state.outcome(ofErasing: subject.scope, in: subject.room, epoch: epoch), answer)
        }
        if operation == "search" || operation == "letters" {
            let rooms = DeadLetterRooms(node.configuration)
            let writer = node.writer
            var goal = ErasureSearch.Goal.copies(rooms)
            if operation == "search", let subject {
                goal = .messages(ErasureFilter([ErasureRecord(room: subject.room, scope: subject.scope, epochs: [])]))
            }
            let search = ErasureSearch(goal: goal, passes: passes) { (wanted: [LogIndex]) async -> [Entry] in
                await withCheckedContinuation { (continuation: CheckedContinuation<[Entry], Never>) in
                    writer.read(group: GroupID(partition: partition), each: wanted, maxBytes: 1 << 20) { result in
                        continuation.resume(returning: (try? result.get()) ?? [])
                    }
                }
            }
            guard var page = await search.page(of: &state, after: parameters["after"] ?? "") else {
                return .unavailable("the log of partition \(number) has changed, or cannot be read")
            }
            for row in page.findings.indices where !page.findings[row].offsets.isEmpty {
                page.findings[row].epochs = state.epochs(of: page.findings[row].name)
            }
            page.hasLetterRoom =
                !state.roomsWithCopies.isEmpty || rooms.roomsWithCopies.contains { map.partition(of: $0) == partition }
            return .done(page.json())
        }
        guard operation == "ledger" else { return .invalid("no such path") }
        answer.ledger = String(decoding: Base64.standard.encode(state.erasures.encoded()), as: UTF8.self)
        return .done(answer.json())
    }

    private func shard(of partition: PartitionID) async -> Int {
        await node.on(shard: 0) { (broker: Broker) -> Int in broker.settings.hub.map.shard(of: partition) }
    }

    private func ownedState(of partition: PartitionID) async -> PartitionState? {
        let shard: Int = await self.shard(of: partition)
        return await node.on(shard: shard) { (broker: Broker) -> PartitionState? in
            broker.isServing(partition) ? broker.partitionState(partition) : nil
        }
    }

    // MARK: Erasing

    private func finish(_ partition: PartitionID, _ parameters: [String: String]) async -> CommandOutcome {
        guard let number = UInt64(parameters["number"] ?? ""), let time = Timestamp(parameters["time"] ?? "") else {
            return .invalid("number and time must be those of an erasure")
        }
        let mark = ErasureLedger.Mark(number: number, time: time)
        let stage: ErasureLedger.Stage = parameters["searched"] == nil ? .finished : .searched
        return await perform(.advanceErasures(map.someRoom(in: partition), to: stage, upTo: mark))
    }

    private func perform(_ operation: RoomOperation) async -> CommandOutcome {
        typealias Reply = Result<PublishOutcome, RequestError>
        let reply = await withCheckedContinuation { (continuation: CheckedContinuation<Reply, Never>) in
            node.run(onShard: 0) { broker, requests in
                let hub = broker.hub
                requests.ask(
                    hub,
                    count: 1,
                    { hub.perform($0, operation) },
                    done: { answers in
                        var found = Reply.failure(.busy)
                        if case .published(_, let answer)? = answers?.first { found = answer }
                        continuation.resume(returning: found)
                    }
                )
            }
        }
        switch reply {
        case .success(let outcome), .failure(.refused(let outcome)): return result(outcome, ErasureAnswer())
        case .failure(.editsUnsupported):
            return .refused("erasure needs rooms that are not in Redis")
        case .failure(.standby(let primary)): return .refused(RequestError.standbyText(primary: primary))
        case .failure(let error): return .unavailable("the partition takes no writes at the moment (\(error))")
        }
    }

    private func result(_ outcome: PublishOutcome, _ fields: ErasureAnswer) -> CommandOutcome {
        switch outcome {
        case .removed(let count):
            var answer = fields
            answer.messages = count
            return .done(answer.json())
        case .erasureFinished: return result(.removed(1), fields)
        case .changeRefused(let reason, let number):
            let error: ClientError = reason.clientError(number)
            if reason == .unknown || reason == .wrongEpoch { return .refused(error.message + ErasureCalls.deletedRoom) }
            return error.isTemporary ? .unavailable(error.message) : .refused(error.message)
        default: return .unavailable("the partition takes no writes at the moment")
        }
    }

    private func purge(_ parameters: [String: String]) async -> CommandOutcome {
        guard let number = UInt32(parameters["partition"] ?? ""), let messages = UInt64(parameters["messages"] ?? ""),
            let erasures = UInt64(parameters["erasures"] ?? "")
        else { return .invalid("partition, messages and erasures must be numbers") }
        let partition = PartitionID(number)
        let all: Int = await node.on(shard: 0) { (broker: Broker) -> Int in broker.settings.allPartitions }
        guard Int(number) < all, Int(number) >= map.partitions || messages == 0 else {
            return .invalid("partition must be the number of a partition of keys")
        }
        let shard: Int = await self.shard(of: partition)
        await node.on(shard: shard) { (broker: Broker) -> Void in
            guard messages > 0 else { return broker.purgeFormerLog(of: partition) }
            broker.purgeKeys(of: partition, messages: messages, erasures: erasures)
        }
        return .done(ErasureAnswer().json())
    }

    // MARK: Status

    private func status() async -> ErasureStatus {
        var status = ErasureStatus()
        (status.time, status.partitions) = (WallClock.now(), map.partitions)
        status.replicas = await node.erasureProgress()
        for shard in node.shards {
            let keys = await node.on(shard: shard) { (broker: Broker) -> [KeyPurgeProgress] in broker.keyPurgeProgress }
            status.keyReplicas += keys
            let logs = await node.on(shard: shard) { (broker: Broker) -> [FormerLogProgress] in broker.formerLogProgress
            }
            status.formerLogs += logs
        }
        let ids = await node.on(shard: 0) { (broker: Broker) -> (own: String?, peer: String?) in broker.regionIDs }
        status.cluster = ids.own
        status.peer = ids.peer
        status.keyPartitions = await node.on(shard: 0) { (broker: Broker) -> Int in broker.settings.keyPartitions }
        let present = Set(status.replicas.map(\.partition)).union(status.keyReplicas.map(\.partition))
        for number in 0..<(status.partitions + status.keyPartitions) where !present.contains(number) {
            let group = GroupID(partition: PartitionID(UInt32(number)))
            let isGone = await withCheckedContinuation { (continuation: CheckedContinuation<Bool, Never>) in
                node.writer.purge(group: group, below: 0) { continuation.resume(returning: (try? $0.get()) == true) }
            }
            if !isGone { status.leftovers.append(number) }
        }
        // Last, because a checkpoint that is made after this has none of the purged files.
        let backups: [String] = status.list(checkpoints)
        status.hasCheckpoints = !backups.isEmpty
        let folder: String = node.own.dataDirectory + "/diverged"
        let tails: [String] = status.list(folder)
        status.diverged = tails.sorted()
        return status
    }
}

extension PartitionMap {
    /// An operation reaches its partition through the name of a room, which need not exist.
    func someRoom(in partition: PartitionID, prefix: String = "") -> RoomName {
        var number = 0
        while self.partition(of: RoomName("\(prefix)\(number)")) != partition { number += 1 }
        return RoomName("\(prefix)\(number)")
    }
}

extension ErasureStatus {
    /// Only a folder that does not exist is empty. Other failures are noted in `unreadable`.
    mutating func list(_ folder: String) -> [String] {
        do throws(DiskError) {
            return try PosixDisk().list(folder)
        } catch {
            if error.code != ENOENT { unreadable.append(error.description) }
            return []
        }
    }
}
