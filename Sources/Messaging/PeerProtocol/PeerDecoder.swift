import Primitives
import Raft
import Rooms

/// Decodes the content of one frame.
struct PeerDecoder {
    var reader: ByteReader
    /// The same bytes as those of `reader`, if the message has fields that become slices (`PeerTag.keepsSlices`).
    var backing: ArraySlice<UInt8>?

    @inline(__always)
    mutating func message() throws(DecodeError) -> PeerMessage {
        let byte = try reader.readByte()
        guard let tag = PeerTag(rawValue: byte) else { throw .unknown(field: "peer message", value: UInt64(byte)) }
        let message = try fields(of: tag)
        try reader.expectEnd()
        return message
    }

    private mutating func fields(of tag: PeerTag) throws(DecodeError) -> PeerMessage {
        switch tag {
        case .raft:
            let group = try group()
            var entries: [Entry] = []
            return .raft(group, try raftMessage(reusing: &entries))
        case .publish: return .publish(try publishStream())
        case .published: return .published(try publishedResults())
        case .publishRefused: return .publishRefused(try publishRefusal())
        case .announce:
            let partition = try partition()
            let room = try roomName()
            return .announce(partition, room, body: try slice(limit: .max, "body"))
        case .fetch: return .fetch(try fetchRequest())
        case .fetched: return .fetched(try fetchReply())
        case .uninterested:
            let partition = try partition()
            return .uninterested(partition, try roomName())
        case .publications:
            let partition = try partition()
            let room = try roomName()
            let epoch = try reader.read(UInt64.self)
            return .publications(partition, room, epoch: epoch, try publications())
        case .acknowledge, .detailedAcknowledge:
            let partition = try partition()
            return .acknowledge(partition, try cursorUpdates(hasDetails: tag == .detailedAcknowledge))
        case .owners: return .owners(try ownerships())
        case .copies: return .copies(try missingReplicas())
        case .digestRequest:
            let group = try group()
            let index = try reader.readVarint()
            return .digestRequest(group, at: index, from: try reader.readVarint())
        case .digest: return .digest(try replicaDigest())
        case .outvoted:
            let group = try group()
            return .outvoted(group, at: try reader.readVarint())
        case .keepalive: return .keepalive
        case .overloaded: return .overloaded(isSevere: try flag("overloaded"))
        case .standing: return .standing(mayLead: try flag("standing"))
        case .loads: return .loads(try partitionLoads())
        case .pulse: return .pulse(try nodePulse())
        case .settings: return .settings(try SharedSettings(from: &reader))
        case .snapshotChunk: return .snapshotChunk(try snapshotChunk())
        case .snapshotProgress:
            let group = try group()
            let index = try reader.readVarint()
            return .snapshotProgress(group, index: index, received: try reader.readVarint())
        case .replaying: return .replaying(try group(), isOn: try flag("replaying"))
        case .snapshotRequest: return .snapshotRequest(try group())
        case .retireRequest: return .retireRequest(try group())
        case .quiesce:
            return .quiesce(try group(), term: try reader.readVarint(), lastIndex: try reader.readVarint())
        case .wake: return .wake(try group())
        case .retire:
            let group = try group()
            let version = try reader.readVarint()
            return .retire(group, version: version, term: try reader.readVarint())
        case .controlRequest:
            let token = try reader.readVarint()
            return .controlRequest(token: token, try controlRequest())
        case .controlReply:
            let token = try reader.readVarint()
            return .controlReply(token: token, try controlReply())
        case .adminRequest:
            let token = try reader.readVarint()
            return .adminRequest(token: token, try adminRequest())
        case .quotaUsage: return .quotaUsage(try quotaUsage())
        case .emulation: return .emulation(try reader.readBytes(limit: PeerFrame.defaultLimit, "packet"))
        case .adminReply:
            let token = try reader.readVarint()
            return .adminReply(token: token, try adminReply())
        case .keyResults: return .keyResults(try keyResults())
        case .keyRead: return .keyRead(try keyRead())
        case .keyReadReply: return .keyReadReply(try keyReadReply())
        case .keyServed: return .keyServed(try keyServed())
        case .trackKeys:
            let partition = try partition()
            return .trackKeys(partition, isOn: try flag("tracking"))
        case .signal:
            let partition = try partition()
            return .signal(partition, try RelaySignal(from: &reader))
        case .recordsQuery: return .recordsQuery(token: try reader.readVarint())
        case .recordsReply: return .recordsReply(token: try reader.readVarint(), revision: try reader.readVarint())
        case .keysChanged: return .keysChanged(try keysChanged())
        case .keyShortcuts: return .keyShortcuts(try keyShortcuts())
        case .subscribers:
            let partition = try partition()
            let token = try reader.readVarint()
            return .subscribers(partition, token: token, try subscriberCounts())
        case .patterns:
            let partition = try partition()
            let token = try reader.readVarint()
            return .patterns(partition, token: token, try patternCounts())
        case .marked:
            return .marked(try partition(), UserKey(rawValue: try reader.read()), try RoomSummary(from: &reader))
        case .prefixesMissed: return .prefixesMissed(try partition())
        case .patternChanges, .prefixChanges:
            let partition = try partition()
            let token = try reader.readVarint()
            let former = try reader.readVarint()
            let version = try reader.readVarint()
            return .patternChanges(
                partition,
                token: token,
                PatternChanges(former: former, version: version, try patternCounts(withPrefixes: tag == .prefixChanges))
            )
        case .noted:
            let partition = try partition()
            return .noted(partition, token: try reader.readVarint())
        case .announceCounted:
            let partition = try partition()
            let token = try reader.readVarint()
            let room = try roomName()
            return .announceCounted(partition, token: token, room, body: try slice(limit: .max, "body"))
        case .offer:
            let partition = try partition()
            let token = try reader.readVarint()
            let room = try roomName()
            return .offer(partition, token: token, room, body: try slice(limit: .max, "body"))
        case .inquiry:
            let partition = try partition()
            let token = try reader.readVarint()
            return .inquiry(partition, token: token, try roomName())
        case .wanted:
            let partition = try partition()
            return .wanted(partition, token: try reader.readVarint())
        case .received:
            let partition = try partition()
            let token = try reader.readVarint()
            return .received(partition, token: token, try uint32("receivers"))
        case .channelQuery:
            let partition = try partition()
            let token = try reader.readVarint()
            return .channelQuery(partition, token: token, try channelQuery())
        case .channelReply:
            let partition = try partition()
            let token = try reader.readVarint()
            return .channelReply(partition, token: token, try channelReply())
        case .presence:
            let partition = try partition()
            return .presence(partition, try presenceMessage())
        }
    }

    // MARK: Messages

    private mutating func publishStream() throws(DecodeError) -> PublishStream {
        let partition = try partition()
        let relay = RelayID(rawValue: try reader.read())
        let attempt = try uint32("attempt")
        let first = try reader.readVarintInline()
        let acknowledgedBelow = try reader.readVarintInline()
        let count = try elements(atLeast: 1, "commands")
        var commands: [ArraySlice<UInt8>] = []
        commands.reserveCapacity(count)
        for _ in 0..<count { commands.append(try slice(limit: .max, "command")) }
        return PublishStream(
            partition: partition,
            relay: relay,
            attempt: attempt,
            first: first,
            acknowledgedBelow: acknowledgedBelow,
            commands: commands
        )
    }

    private mutating func publishedResults() throws(DecodeError) -> PublishedResults {
        let partition = try partition()
        let relay = RelayID(rawValue: try reader.read())
        let count = try elements(atLeast: 3, "results")
        var results: [PublishedResults.Result] = []
        results.reserveCapacity(count)
        for _ in 0..<count {
            let sequence = try reader.readVarintInline()
            let outcome = try PublishOutcome(from: &reader)
            results.append(.init(sequence: sequence, outcome: outcome, receivers: try uint32("receivers")))
        }
        return PublishedResults(partition: partition, relay: relay, results: results)
    }

    private mutating func publishRefusal() throws(DecodeError) -> PublishRefusal {
        let partition = try partition()
        let relay = RelayID(rawValue: try reader.read())
        let attempt = try uint32("attempt")
        return PublishRefusal(partition: partition, relay: relay, attempt: attempt, owner: try optionalNode())
    }

    private mutating func fetchRequest() throws(DecodeError) -> FetchRequest {
        let partition = try partition()
        let token = try reader.readVarint()
        let room = try roomName()
        let flags = try reader.readByte()
        let known = FetchRequest.registerFlag | FetchRequest.linearizableFlag | FetchRequest.authorFlag
        guard flags & ~(known | FetchRequest.foldFlag | FetchRequest.listenFlag | FetchRequest.lastFlag) == 0 else {
            throw .unknown(field: "fetch flags", value: UInt64(flags))
        }
        let epoch = try reader.read(UInt64.self)
        let from = try reader.readVarint()
        let limit = try uint32("fetch limit")
        let subscribers = try uint32("subscribers")
        var request = FetchRequest(
            partition: partition,
            token: token,
            room: room,
            register: flags & FetchRequest.registerFlag != 0,
            linearizable: flags & FetchRequest.linearizableFlag != 0,
            epoch: epoch,
            from: from,
            limit: limit,
            consumer: try reader.readBytes(limit: PeerLimits.consumer, "consumer"),
            subscribers: subscribers
        )
        request.onlyListens = flags & FetchRequest.listenFlag != 0
        if flags & FetchRequest.authorFlag != 0 { request.author = try Author(from: &reader) }
        if flags & FetchRequest.foldFlag != 0 {
            guard let order = FoldOrder(rawValue: try reader.readByte()) else { throw .malformed("order of a read") }
            request.foldOrder = order
        }
        if flags & FetchRequest.lastFlag != 0 {
            request.last = try LastMessages(limit: uint32("fetch limit"), before: reader.readVarint())
        }
        return request
    }

    private mutating func fetchReply() throws(DecodeError) -> FetchReply {
        let partition = try partition()
        let token = try reader.readVarint()
        let room = try roomName()
        let status: FetchReply.Status
        switch try reader.readByte() {
        case 0: status = .ok
        case 1: status = .notOwner(try optionalNode())
        case 2: status = .busy
        case 3: status = .tooManyCursors
        case 4: status = .noMemory
        case let other: throw .unknown(field: "fetch status", value: UInt64(other))
        }
        let epoch = try reader.read(UInt64.self)
        let first = try reader.readVarint()
        let next = try reader.readVarint()
        let publications = try publications()
        let flags = try reader.readByte()
        let parts: UInt8 = FetchReply.detailsFlag | FetchReply.streamFlag | FetchReply.epochsFlag
        let presence: UInt8 = flags & ~(parts | FetchReply.erasuresFlag)
        guard presence <= 3 else { throw .unknown(field: "cursor presence", value: UInt64(presence)) }
        let cursor = presence == 0 ? nil : try reader.readVarint()
        var reply = FetchReply(
            partition: partition,
            token: token,
            room: room,
            status: status,
            head: RoomHead(epoch: epoch, first: first, next: next),
            publications: publications,
            cursor: cursor
        )
        reply.isCursorOfFormerEpoch = presence == 2
        reply.keepsFirstCursor = presence == 3
        if flags & FetchReply.streamFlag != 0 { reply.stream = try StreamStatus(from: &reader) }
        if flags & FetchReply.epochsFlag != 0 {
            for _ in 0..<(try elements(atLeast: 2, "epochs")) {
                reply.continuedEpochs.append(try Position(epoch: reader.readVarint(), offset: reader.readVarint()))
            }
        }
        if flags & FetchReply.erasuresFlag != 0 { reply.erasures = try reader.readVarint() }
        if flags & FetchReply.detailsFlag != 0 {
            reply.failures = try FailedAttempts(from: &reader)
            reply.lineage = try EpochLineage(from: &reader)
        }
        return reply
    }

    private mutating func snapshotChunk() throws(DecodeError) -> SnapshotChunk {
        let group = try group()
        let term = try reader.readVarint()
        let descriptor = try reader.readSnapshotDescriptor()
        let stateBytes = try reader.readVarint()
        let firstEntry = try reader.readVarint()
        let offset = try reader.readVarint()
        let state = try slice(limit: .max, "snapshot state")
        var entries: [Entry] = []
        try read(&entries)
        return SnapshotChunk(
            group: group,
            term: term,
            descriptor: descriptor,
            stateBytes: stateBytes,
            firstEntry: firstEntry,
            offset: offset,
            state: state,
            entries: entries
        )
    }

    // MARK: Lists

    private mutating func cursorUpdates(hasDetails: Bool) throws(DecodeError) -> [CursorUpdate] {
        let count = try elements(atLeast: 11, "cursors")
        var updates: [CursorUpdate] = []
        updates.reserveCapacity(count)
        for _ in 0..<count {
            let room = try roomName()
            let consumer = try reader.readBytes(limit: PeerLimits.consumer, "consumer")
            let epoch = try reader.read(UInt64.self)
            let position = Position(epoch: epoch, offset: try reader.readVarint())
            let details = hasDetails ? try CursorDetails(from: &reader) : CursorDetails()
            updates.append(CursorUpdate(room: room, consumer: consumer, position: position, details: details))
        }
        return updates
    }

    private mutating func ownerships() throws(DecodeError) -> [PeerMessage.Ownership] {
        let count = try elements(atLeast: 2, "ownerships")
        var list: [PeerMessage.Ownership] = []
        list.reserveCapacity(count)
        for _ in 0..<count {
            let partition = try partition()
            list.append(.init(partition: partition, term: try reader.readVarint()))
        }
        return list
    }

    private mutating func missingReplicas() throws(DecodeError) -> [MissingReplicas] {
        let count = try elements(atLeast: 3, "copies")
        var list: [MissingReplicas] = []
        list.reserveCapacity(count)
        for _ in 0..<count {
            let group = try group()
            let term = try reader.readVarint()
            list.append(MissingReplicas(group: group, term: term, count: Int(clamping: try reader.readVarint())))
        }
        return list
    }

    private mutating func replicaDigest() throws(DecodeError) -> ReplicaDigest {
        let group = try group()
        let index = try reader.readVarint()
        let state = try reader.read(UInt64.self)
        let first = try reader.readVarint()
        let firstBlock = try reader.readVarint()
        let count = try elements(atLeast: 4, "checksums")
        var log = LogDigest(firstBlock: firstBlock)
        log.checksums.reserveCapacity(count)
        for _ in 0..<count { log.checksums.append(try reader.read()) }
        return ReplicaDigest(group: group, index: index, state: state, first: first, log: log)
    }

    private mutating func publications() throws(DecodeError) -> [Publication] {
        let count = try elements(atLeast: 3, "publications")
        var list: [Publication] = []
        list.reserveCapacity(count)
        for _ in 0..<count {
            let offset = try reader.readVarint()
            let timestamp = try reader.readVarint()
            list.append(Publication(offset: offset, timestamp: timestamp, body: try slice(limit: .max, "body")))
        }
        return list
    }

    @inline(__always)
    mutating func read(_ entries: inout [Entry]) throws(DecodeError) {
        let count = try elements(atLeast: 4, "entries")
        entries.clear()
        if count > entries.capacity { entries.reserveCapacity(count) }
        for _ in 0..<count { entries.append(try reader.readEntry(dataLimit: .max)) }
    }

    // MARK: Fields

    /// Reads the length of a list. It must not exceed `PeerLimits`, nor what the remaining bytes could contain, so that
    /// a wrong length costs neither memory nor time.
    mutating func elements(atLeast bytes: Int, _ field: StaticStringName) throws(DecodeError) -> Int {
        let count = try reader.readCount(limit: PeerLimits.elements, field)
        guard count * bytes <= reader.remaining else { throw .truncated }
        return count
    }

    mutating func slice(limit: Int, _ field: StaticStringName) throws(DecodeError) -> ArraySlice<UInt8> {
        let count = try reader.readCount(limit: limit, field)
        let position = reader.position
        let bytes = try reader.readRaw(count: count)
        guard let backing else { return ArraySlice(bytes) }
        let start = backing.startIndex + position
        return backing[start..<(start + count)]
    }

    mutating func roomName() throws(DecodeError) -> RoomName {
        RoomName(try slice(limit: PeerLimits.roomName, "room name"))
    }

    mutating func partition() throws(DecodeError) -> PartitionID {
        let number = try uint32("partition")
        // A partition's Raft group has the next higher number, which must not overflow.
        guard number < .max else { throw .unknown(field: "partition", value: UInt64(number)) }
        return PartitionID(rawValue: number)
    }

    @inline(__always)
    mutating func group() throws(DecodeError) -> GroupID {
        GroupID(rawValue: try PeerDecoder.narrow(reader.readVarintInline(), "group"))
    }

    mutating func optionalNode() throws(DecodeError) -> NodeID? {
        try flag("node presence") ? NodeID(try reader.read(UInt64.self)) : nil
    }

    @inline(__always)
    mutating func flag(_ field: StaticStringName) throws(DecodeError) -> Bool {
        switch try reader.readByte() {
        case 0: return false
        case 1: return true
        case let other: throw .unknown(field: field, value: UInt64(other))
        }
    }

    mutating func uint32(_ field: StaticStringName) throws(DecodeError) -> UInt32 {
        try PeerDecoder.narrow(reader.readVarint(), field)
    }

    @inline(__always)
    private static func narrow(_ value: UInt64, _ field: StaticStringName) throws(DecodeError) -> UInt32 {
        guard let narrow = UInt32(exactly: value) else { throw .unknown(field: field, value: value) }
        return narrow
    }
}
