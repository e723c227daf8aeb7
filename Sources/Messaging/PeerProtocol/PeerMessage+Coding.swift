import Primitives
import Raft
import Rooms

extension PeerMessage {
    /// Appends the message as a complete frame (see `PeerFrame`). The receiver refuses frames above its limit, so the
    /// caller must check the size before it sends the frame.
    package func encode(into writer: inout ByteWriter) {
        writer.writeFrame(tag) { encodeFields(into: &$0) }
    }

    /// Decodes the content of a frame (tag and fields, without the length) from borrowed memory. Messages with bodies
    /// copy the content once and keep slices of it. Others copy nothing.
    package init(decoding content: UnsafeRawBufferPointer) throws(DecodeError) {
        guard let first = content.first else { throw .truncated }
        let backing = PeerTag(rawValue: first)?.keepsSlices == true ? [UInt8](content)[...] : nil
        var decoder = PeerDecoder(reader: ByteReader(content), backing: backing)
        self = try decoder.message()
    }

    /// Decodes the content of a frame. Bodies and names are slices of `content`.
    package init(decoding content: ArraySlice<UInt8>) throws(DecodeError) {
        let result = content.withUnsafeBytes { raw -> Result<PeerMessage, DecodeError> in
            var decoder = PeerDecoder(reader: ByteReader(raw), backing: content)
            do throws(DecodeError) {
                return .success(try decoder.message())
            } catch {
                return .failure(error)
            }
        }
        self = try result.get()
    }

    private var tag: PeerTag {
        switch self {
        case .raft: .raft
        case .publish: .publish
        case .published: .published
        case .publishRefused: .publishRefused
        case .announce: .announce
        case .fetch: .fetch
        case .fetched: .fetched
        case .uninterested: .uninterested
        case .publications: .publications
        case .acknowledge(_, let updates): updates.hasDetails ? .detailedAcknowledge : .acknowledge
        case .owners: .owners
        case .copies: .copies
        case .replaying: .replaying
        case .quiesce: .quiesce
        case .wake: .wake
        case .digestRequest: .digestRequest
        case .digest: .digest
        case .outvoted: .outvoted
        case .keepalive: .keepalive
        case .standing: .standing
        case .overloaded: .overloaded
        case .loads: .loads
        case .settings: .settings
        case .pulse: .pulse
        case .snapshotChunk: .snapshotChunk
        case .snapshotProgress: .snapshotProgress
        case .snapshotRequest: .snapshotRequest
        case .keyResults: .keyResults
        case .keyRead: .keyRead
        case .keyReadReply: .keyReadReply
        case .keyServed: .keyServed
        case .trackKeys: .trackKeys
        case .signal: .signal
        case .recordsQuery: .recordsQuery
        case .recordsReply: .recordsReply
        case .keysChanged: .keysChanged
        case .keyShortcuts: .keyShortcuts
        case .subscribers: .subscribers
        case .patterns: .patterns
        case .patternChanges(_, _, let changes): changes.hasPrefixes ? .prefixChanges : .patternChanges
        case .marked: .marked
        case .prefixesMissed: .prefixesMissed
        case .noted: .noted
        case .announceCounted: .announceCounted
        case .received: .received
        case .offer: .offer
        case .inquiry: .inquiry
        case .wanted: .wanted
        case .channelQuery: .channelQuery
        case .channelReply: .channelReply
        case .presence: .presence
        case .retireRequest: .retireRequest
        case .retire: .retire
        case .controlRequest: .controlRequest
        case .controlReply: .controlReply
        case .adminRequest: .adminRequest
        case .adminReply: .adminReply
        case .quotaUsage: .quotaUsage
        case .emulation: .emulation
        }
    }

    private func encodeFields(into writer: inout ByteWriter) {
        switch self {
        case .raft(let group, let message): message.encode(of: group, into: &writer)
        case .publish(let stream): stream.encode(into: &writer)
        case .published(let results): results.encode(into: &writer)
        case .publishRefused(let refusal): refusal.encode(into: &writer)
        case .announce(let partition, let room, let body):
            writer.write(partition)
            writer.writeBytes(room.bytes)
            writer.writeBytes(body)
        case .fetch(let request): request.encode(into: &writer)
        case .fetched(let reply): reply.encode(into: &writer)
        case .uninterested(let partition, let room):
            writer.write(partition)
            writer.writeBytes(room.bytes)
        case .publications(let partition, let room, let epoch, let publications):
            writer.write(partition)
            writer.writeBytes(room.bytes)
            writer.write(epoch)
            writer.write(publications)
        case .acknowledge(let partition, let updates):
            writer.write(partition)
            updates.encode(into: &writer)
        case .owners(let ownerships):
            writer.writeVarint(UInt64(ownerships.count))
            for ownership in ownerships {
                writer.write(ownership.partition)
                writer.writeVarint(ownership.term)
            }
        case .copies(let rows):
            writer.writeVarint(UInt64(rows.count))
            for row in rows {
                writer.write(row.group)
                writer.writeVarint(row.term)
                writer.writeVarint(UInt64(row.count))
            }
        case .digestRequest(let group, let index, let from):
            writer.write(group)
            writer.writeVarint(index)
            writer.writeVarint(from)
        case .digest(let digest): digest.encode(into: &writer)
        case .outvoted(let group, let index):
            writer.write(group)
            writer.writeVarint(index)
        case .keepalive: break
        case .overloaded(let isSevere): writer.write(UInt8(isSevere ? 1 : 0))
        case .standing(let mayLead): writer.write(UInt8(mayLead ? 1 : 0))
        case .loads(let loads):
            writer.writeVarint(UInt64(loads.count))
            for load in loads {
                writer.write(load.partition)
                writer.writeVarint(load.operations)
                writer.writeVarint(load.bytes)
            }
        case .pulse(let pulse): pulse.encode(into: &writer)
        case .settings(let settings): settings.encode(into: &writer)
        case .snapshotChunk(let chunk): chunk.encode(into: &writer)
        case .snapshotProgress(let group, let index, let received):
            writer.write(group)
            writer.writeVarint(index)
            writer.writeVarint(received)
        case .replaying(let group, let isOn):
            writer.write(group)
            writer.write(UInt8(isOn ? 1 : 0))
        case .snapshotRequest(let group): writer.write(group)
        case .retireRequest(let group): writer.write(group)
        case .quiesce(let group, let term, let lastIndex):
            writer.write(group)
            writer.writeVarint(term)
            writer.writeVarint(lastIndex)
        case .wake(let group):
            writer.write(group)
        case .retire(let group, let version, let term):
            writer.write(group)
            writer.writeVarint(version)
            writer.writeVarint(term)
        case .controlRequest(let token, let request):
            writer.writeVarint(token)
            writer.write(request)
        case .controlReply(let token, let reply):
            writer.writeVarint(token)
            writer.write(reply)
        case .adminRequest(let token, let request):
            writer.writeVarint(token)
            request.encode(into: &writer)
        case .adminReply(let token, let reply):
            writer.writeVarint(token)
            reply.encode(into: &writer)
        case .quotaUsage(let usage): usage.encode(into: &writer)
        case .emulation(let packet): writer.writeBytes(packet)
        case .keyResults(let results): results.encode(into: &writer)
        case .keyRead(let read): read.encode(into: &writer)
        case .keyReadReply(let reply): reply.encode(into: &writer)
        case .keyServed(let served): served.encode(into: &writer)
        case .trackKeys(let partition, let isOn):
            writer.write(partition)
            writer.write(UInt8(isOn ? 1 : 0))
        case .signal(let partition, let signal):
            writer.write(partition)
            signal.encode(into: &writer)
        case .recordsQuery(let token): writer.writeVarint(token)
        case .recordsReply(let token, let revision): writer.writeVarints(token, revision)
        case .keysChanged(let changed): changed.encode(into: &writer)
        case .keyShortcuts(let run): run.encode(into: &writer)
        case .subscribers(let partition, let token, let counts):
            writer.write(partition)
            writer.writeVarint(token)
            writer.write(counts)
        case .patterns(let partition, let token, let counts):
            writer.write(partition)
            writer.writeVarint(token)
            writer.write(counts)
        case .patternChanges(let partition, let token, let changes):
            writer.write(partition)
            writer.writeVarint(token)
            writer.writeVarint(changes.former)
            writer.writeVarint(changes.version)
            writer.write(changes.counts, withPrefixes: changes.hasPrefixes)
        case .marked(let partition, let user, let summary):
            writer.write(partition)
            writer.write(user.rawValue)
            summary.encode(into: &writer)
        case .prefixesMissed(let partition): writer.write(partition)
        case .noted(let partition, let token), .wanted(let partition, let token):
            writer.write(partition)
            writer.writeVarint(token)
        case .inquiry(let partition, let token, let room):
            writer.write(partition)
            writer.writeVarint(token)
            writer.writeBytes(room.bytes)
        case .announceCounted(let partition, let token, let room, let body),
            .offer(let partition, let token, let room, let body):
            writer.write(partition)
            writer.writeVarint(token)
            writer.writeBytes(room.bytes)
            writer.writeBytes(body)
        case .received(let partition, let token, let receivers):
            writer.write(partition)
            writer.writeVarint(token)
            writer.writeVarint(UInt64(receivers))
        case .channelQuery(let partition, let token, let query):
            writer.write(partition)
            writer.writeVarint(token)
            writer.write(query)
        case .channelReply(let partition, let token, let reply):
            writer.write(partition)
            writer.writeVarint(token)
            writer.write(reply)
        case .presence(let partition, let message):
            writer.write(partition)
            writer.write(message)
        }
    }
}

extension PublishStream {
    func encode(into writer: inout ByteWriter) {
        writer.writeFields(atMost: 6) { fields in
            fields.writeVarint(UInt64(partition.rawValue))
            fields.write(relay.rawValue)
            fields.writeVarint(UInt64(attempt))
            fields.writeVarint(first)
            fields.writeVarint(acknowledgedBelow)
            fields.writeVarint(UInt64(commands.count))
        }
        commands.lendEach { command in command.withUnsafeBytes { writer.writeBytes($0) } }
    }
}

extension PublishedResults {
    func encode(into writer: inout ByteWriter) {
        writer.write(partition)
        writer.write(relay.rawValue)
        writer.writeVarint(UInt64(results.count))
        for result in results {
            writer.writeVarint(result.sequence)
            result.outcome.encode(into: &writer)
            writer.writeVarint(UInt64(result.receivers))
        }
    }
}

extension PublishRefusal {
    func encode(into writer: inout ByteWriter) {
        writer.write(partition)
        writer.write(relay.rawValue)
        writer.writeVarint(UInt64(attempt))
        writer.write(owner)
    }
}

extension FetchRequest {
    static let registerFlag: UInt8 = 1
    static let linearizableFlag: UInt8 = 2
    static let authorFlag: UInt8 = 4
    static let foldFlag: UInt8 = 16
    static let listenFlag: UInt8 = 32
    static let lastFlag: UInt8 = 64

    func encode(into writer: inout ByteWriter) {
        writer.write(partition)
        writer.writeVarint(token)
        writer.writeBytes(room.bytes)
        var flags = (register ? FetchRequest.registerFlag : 0) | (linearizable ? FetchRequest.linearizableFlag : 0)
        if foldOrder != nil { flags |= FetchRequest.foldFlag }
        if onlyListens { flags |= FetchRequest.listenFlag }
        if last != nil { flags |= FetchRequest.lastFlag }
        writer.write(author.isKnown ? flags | FetchRequest.authorFlag : flags)
        writer.write(epoch)
        writer.writeVarint(from)
        writer.writeVarint(UInt64(limit))
        writer.writeVarint(UInt64(subscribers))
        writer.writeBytes(consumer)
        if author.isKnown { author.encode(into: &writer) }
        if let foldOrder { writer.write(foldOrder.rawValue) }
        if let last { writer.writeVarints(UInt64(last.limit), last.before) }
    }
}

extension FetchReply {
    /// In the byte that says whether there is a cursor: failures and lineage follow.
    static let detailsFlag: UInt8 = 4
    /// In the same byte: the status of the room's durable stream follows.
    static let streamFlag: UInt8 = 8
    /// In the same byte: the continued epochs follow.
    static let epochsFlag: UInt8 = 16
    /// In the same byte: the number of erasures follows.
    static let erasuresFlag: UInt8 = 32

    func encode(into writer: inout ByteWriter) {
        writer.write(partition)
        writer.writeVarint(token)
        writer.writeBytes(room.bytes)
        switch status {
        case .ok: writer.write(UInt8(0))
        case .notOwner(let owner):
            writer.write(UInt8(1))
            writer.write(owner)
        case .busy: writer.write(UInt8(2))
        case .tooManyCursors: writer.write(UInt8(3))
        case .noMemory: writer.write(UInt8(4))
        }
        writer.write(head.epoch)
        writer.writeVarint(head.first)
        writer.writeVarint(head.next)
        writer.write(publications)
        let presence: UInt8 = cursor == nil ? 0 : isCursorOfFormerEpoch ? 2 : keepsFirstCursor ? 3 : 1
        let hasDetails = failures != .zero || !lineage.isEmpty
        var flags: UInt8 = (hasDetails ? FetchReply.detailsFlag : 0) | (stream == nil ? 0 : FetchReply.streamFlag)
        if erasures > 0 { flags |= FetchReply.erasuresFlag }
        writer.write(presence | flags | (continuedEpochs.isEmpty ? 0 : FetchReply.epochsFlag))
        if let cursor { writer.writeVarint(cursor) }
        stream?.encode(into: &writer)
        if !continuedEpochs.isEmpty { writer.writeVarint(UInt64(continuedEpochs.count)) }
        for end in continuedEpochs { writer.writeVarints(end.epoch, end.offset) }
        if erasures > 0 { writer.writeVarint(erasures) }
        guard hasDetails else { return }
        failures.encode(into: &writer)
        lineage.encode(into: &writer)
    }
}

extension SnapshotChunk {
    func encode(into writer: inout ByteWriter) {
        writer.write(group)
        writer.writeVarint(term)
        writer.write(descriptor)
        writer.writeVarint(stateBytes)
        writer.writeVarint(firstEntry)
        writer.writeVarint(offset)
        writer.writeBytes(state)
        writer.write(entries)
    }
}

extension ByteWriter {
    @inline(__always)
    mutating func writeFrame(_ tag: PeerTag, _ fields: (inout ByteWriter) -> Void) {
        let start = count
        write(UInt32(0))
        write(tag.rawValue)
        fields(&self)
        overwrite(UInt32(clamping: count - start - PeerFrame.prefixBytes), at: start)
    }

    mutating func write(_ partition: PartitionID) { writeVarint(UInt64(partition.rawValue)) }

    mutating func write(_ group: GroupID) { writeVarint(UInt64(group.rawValue)) }

    /// Writes a presence byte, then the identity.
    mutating func write(_ node: NodeID?) {
        write(UInt8(node == nil ? 0 : 1))
        if let node { write(node.rawValue) }
    }

    mutating func write(_ publications: [Publication]) {
        writeVarint(UInt64(publications.count))
        for publication in publications {
            writeVarint(publication.offset)
            writeVarint(publication.timestamp)
            writeBytes(publication.body)
        }
    }

    mutating func write(_ entries: [Entry]) {
        writeVarint(UInt64(entries.count))
        for entry in entries { write(entry) }
    }
}
