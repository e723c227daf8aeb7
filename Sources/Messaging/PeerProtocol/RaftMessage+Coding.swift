import Primitives
import Raft

extension RaftMessage {
    enum Tag: UInt8 {
        case preVote = 1
        case preVoteReply = 2
        case vote = 3
        case voteReply = 4
        case append = 5
        case appendReply = 6
        case heartbeat = 7
        case heartbeatReply = 8
        case snapshot = 9
        case timeoutNow = 10
        case doubtfulVote = 11
        case termCheck = 12
        case termConfirmed = 13
        case forkReport = 14
    }

    /// Format: group varint, from u64, to u64, term varint, tag u8, then the fields of the body.
    @inline(__always)
    func encode(of group: GroupID, into writer: inout ByteWriter) {
        writer.writeFields(atMost: 9) { fields in
            fields.writeVarint(UInt64(group.rawValue))
            fields.write(from.rawValue)
            fields.write(to.rawValue)
            fields.writeVarint(term)
            encodeBody(into: &fields)
        }
        switch body {
        case .append(let request): request.entries.lendEach { writer.write($0) }
        case .snapshot(let descriptor): writer.write(descriptor)
        default: break
        }
    }

    /// Writes the tag, and up to four fields.
    @inline(__always)
    private func encodeBody(into fields: inout StagedFields) {
        @inline(__always)
        func header(_ tag: Tag) { fields.write(tag.rawValue) }
        switch body {
        case .preVote(let request):
            header(.preVote)
            request.encode(into: &fields)
        case .preVoteReply(let granted):
            header(.preVoteReply)
            fields.write(granted)
        case .vote(let request):
            header(.vote)
            request.encode(into: &fields)
        case .voteReply(let granted):
            header(.voteReply)
            fields.write(granted)
        case .doubtfulVote(let isPreVote):
            header(.doubtfulVote)
            fields.write(isPreVote)
        case .append(let request):
            header(.append)
            fields.writeVarint(request.previousIndex)
            fields.writeVarint(request.previousTerm)
            fields.writeVarint(request.commit)
            fields.writeVarint(UInt64(request.entries.count))
        case .appendReply(let reply):
            header(.appendReply)
            fields.writeVarint(reply.index)
            fields.write(reply.rejected)
            fields.writeVarint(reply.hintIndex)
            fields.writeVarint(reply.hintTerm)
        case .heartbeat(let commit, let context):
            header(.heartbeat)
            fields.writeVarint(commit)
            fields.writeVarint(context)
        case .heartbeatReply(let context):
            header(.heartbeatReply)
            fields.writeVarint(context)
        case .snapshot: header(.snapshot)
        case .timeoutNow: header(.timeoutNow)
        case .termCheck(let token, let hasVoted):
            header(.termCheck)
            fields.write(token)
            fields.write(hasVoted)
        case .termConfirmed(let token):
            header(.termConfirmed)
            fields.write(token)
        case .forkReport: header(.forkReport)
        }
    }
}

extension VoteRequest {
    @inline(__always)
    func encode(into fields: inout StagedFields) {
        fields.writeVarint(lastIndex)
        fields.writeVarint(lastTerm)
        fields.write(isTransfer)
    }
}

extension FrameWriter {
    /// Adds the same frame as for `PeerMessage.raft`, and returns the bytes of its entries.
    @discardableResult
    package func add(_ message: RaftMessage, of group: GroupID, bulkBytes: Int) -> Int {
        let load = message.load(bulkBytes: bulkBytes)
        add(lane: load.lane, appendGroup: load.isAppend ? group : nil) { writer in
            writer.writeFrame(.raft) { message.encode(of: group, into: &$0) }
        }
        return load.entryBytes
    }
}

extension FrameRun {
    /// The group of the next frame, if that has a Raft message.
    package var raftGroup: GroupID? {
        guard let content = first, content[0] == PeerTag.raft.rawValue else { return nil }
        var decoder = PeerDecoder(reader: ByteReader(content))
        decoder.reader.position = 1
        return try? decoder.group()
    }

    /// Takes the message of `raftGroup`. Most frames have one, and this saves making a `PeerMessage` of it.
    ///
    /// - Parameter entries: an append's entries replace these, which saves an allocation if the last message is gone.
    package mutating func nextRaftMessage(reusing entries: inout [Entry]) throws(DecodeError) -> RaftMessage {
        guard let content = next() else { throw .truncated }
        var decoder = PeerDecoder(reader: ByteReader(content))
        decoder.reader.position = 1
        _ = try decoder.group()
        let message = try decoder.raftMessage(reusing: &entries)
        try decoder.reader.expectEnd()
        return message
    }
}

extension PeerDecoder {
    @inline(__always)
    mutating func raftMessage(reusing entries: inout [Entry]) throws(DecodeError) -> RaftMessage {
        let from = NodeID(try reader.read(UInt64.self))
        let to = NodeID(try reader.read(UInt64.self))
        let term = try reader.readVarintInline()
        let byte = try reader.readByte()
        guard let tag = RaftMessage.Tag(rawValue: byte) else {
            throw .unknown(field: "raft message", value: UInt64(byte))
        }
        return RaftMessage(from: from, to: to, term: term, body: try raftBody(tag, &entries))
    }

    @inline(__always)
    private mutating func raftBody(_ tag: RaftMessage.Tag, _ entries: inout [Entry]) throws(DecodeError)
        -> RaftMessage.Body
    {
        switch tag {
        case .preVote: return .preVote(try voteRequest())
        case .preVoteReply: return .preVoteReply(granted: try flag("granted"))
        case .vote: return .vote(try voteRequest())
        case .voteReply: return .voteReply(granted: try flag("granted"))
        case .doubtfulVote: return .doubtfulVote(isPreVote: try flag("pre-vote"))
        case .append:
            let index = try reader.readVarintInline()
            let term = try reader.readVarintInline()
            let commit = try reader.readVarintInline()
            try read(&entries)
            return .append(AppendRequest(previousIndex: index, previousTerm: term, commit: commit, entries: entries))
        case .appendReply:
            let index = try reader.readVarintInline()
            let rejected = try flag("rejected")
            let hintIndex = try reader.readVarintInline()
            let hintTerm = try reader.readVarintInline()
            return .appendReply(
                AppendReply(index: index, rejected: rejected, hintIndex: hintIndex, hintTerm: hintTerm)
            )
        case .heartbeat:
            let commit = try reader.readVarintInline()
            return .heartbeat(commit: commit, context: try reader.readVarintInline())
        case .heartbeatReply: return .heartbeatReply(context: try reader.readVarintInline())
        case .snapshot: return .snapshot(try reader.readSnapshotDescriptor())
        case .timeoutNow: return .timeoutNow
        case .termCheck: return .termCheck(token: try reader.read(UInt64.self), hasVoted: try flag("voted"))
        case .termConfirmed: return .termConfirmed(token: try reader.read(UInt64.self))
        case .forkReport: return .forkReport
        }
    }

    private mutating func voteRequest() throws(DecodeError) -> VoteRequest {
        let lastIndex = try reader.readVarint()
        let lastTerm = try reader.readVarint()
        return VoteRequest(lastIndex: lastIndex, lastTerm: lastTerm, isTransfer: try flag("transfer"))
    }
}
