import Primitives
import RESP
import Rooms

/// Starts a new epoch for a room if its stream is missing, or the server's history has changed. One node does this on
/// behalf of all.
///
/// After a crash or a failover, messages that subscribers have seen may be lost, and the new server would reuse their
/// stream ids. Each stream therefore records the history in which its epoch started. A node that opens a stream from
/// another history starts the next epoch after the surviving messages, and closes the old epoch in the same
/// transaction. The server then rejects appends from nodes that have not noticed yet, so they reopen the stream.
struct EpochRenewal {
    /// The operation to resume once the stream has its new epoch.
    enum Continuation {
        case open
        case fetch(StreamFetcher.Attempt)
        case scan
    }

    /// The number of earlier epochs that a stream remembers. Each one is a failover or a crash within the stream's
    /// retention.
    private static let formerEpochLimit = 128

    private let context: BackplaneContext
    private let history: HistoryMonitor

    init(_ context: BackplaneContext, history: HistoryMonitor) {
        self.context = context
        self.history = history
    }

    /// Returns true if the stream's epoch belongs to another history, has lost messages, or has run out of ids. Pass
    /// `room` only if nothing is being read or appended, so that it cannot have seen a message newer than `stream`.
    func isNeeded(for stream: StreamHead, of name: RoomName, room: StreamRoom?) -> Bool {
        stream.isOverrun || isTruncated(stream, room: room) || !history.id.isEmpty && stream.history != history.id
            || !history.trusts(stream, in: slot(of: name))
    }

    /// Returns true if the stream needs a renewal, and this node can vouch that it has lost nothing.
    func canRenewWithoutGap(_ stream: StreamHead, of name: RoomName) -> Bool {
        let slot = slot(of: name)
        guard history.trusts(stream, in: slot) else { return history.hasImported(stream, in: slot) }
        return isNeeded(for: stream, of: name, room: nil) && !stream.isOverrun
    }

    /// Returns the command that tells other nodes that the stream has stayed on its master, if they need to be told.
    /// A stream that is not trusted and has no stamp gets the oldest one, in case it returns to its former master.
    func stampUpdate(for stream: StreamHead, of name: RoomName) -> RESPCommand? {
        let slot = slot(of: name)
        guard let known = stream.history, let current = history.stamp(in: slot) else { return nil }
        let stamp = history.trusts(stream, in: slot) ? current : 0
        if let old = stream.stamp, old >= stamp { return nil }
        let (key, group) = (RESPArgument(context.names.stream(of: name)), StreamPosition.historyGroups + known)
        return RESPCommand("XGROUP", "SETID", key, RESPArgument(group), RESPArgument(StreamID(0, stamp).description))
    }

    /// Only Redis Cluster has migrations.
    private func slot(of name: RoomName) -> Int {
        context.isCluster ? Int(HashSlot.slot(of: context.names.stream(of: name))) : 0
    }

    private func recordHistory(of name: RoomName, key: RESPArgument, epoch: StreamLineage.Epoch) -> RESPCommand {
        let id = history.stamp(in: slot(of: name)).map { StreamID(0, $0) } ?? epoch.groupID
        let group = RESPArgument(StreamPosition.historyGroups + history.id)
        return RESPCommand("XGROUP", "CREATE", key, group, RESPArgument(id.description))
    }

    /// Returns true if these replies, of which the third is to `XINFO STREAM`, say that the stream can be created.
    static func isMissing(_ replies: [RESPValue]?) -> Bool {
        guard let replies, replies.count >= 3, replies[2].errorText == "ERR no such key" else { return false }
        return !WriteHealth.isLasting(replies[0].errorText ?? "")
    }

    /// Returns true if the stream has lost messages that this node has seen.
    private func isTruncated(_ stream: StreamHead, room: StreamRoom?) -> Bool {
        guard let room, room.epoch >= stream.head.epoch else { return false }
        return room.epoch > stream.head.epoch || stream.head.next <= room.highestSeen
    }

    /// Starts an optimistic transaction by reading the stream's state. `WATCH` aborts it if another node is faster.
    ///
    /// Redis does not count `XSETID` and `XGROUP` as changes to a watched stream, so a second key is watched and
    /// written too. Otherwise a node could read the old epoch and then the last id of the new one. That looks like a
    /// stream that has run out of ids, and the node would start a new numbering without the surviving messages.
    /// Redis Cluster refuses two keys while their slot migrates, so there the stream's own TTL is written instead.
    func start(for name: RoomName, then continuation: Continuation) {
        let key = RESPArgument(context.names.stream(of: name))
        let commands = [
            RESPCommand(["WATCH", key] + (context.isCluster ? [] : [RESPArgument(context.names.renewal(of: name))])),
            RESPCommand("XINFO", "GROUPS", key), RESPCommand("XINFO", "STREAM", key),
        ]
        context.startTransaction(commands, for: .renewal(name, continuation))
    }

    /// Returns the `MULTI` … `EXEC` block, given the replies to `start`. It ends by reading the new state.
    func transaction(for name: RoomName, replies: [RESPValue], room: StreamRoom?) -> [RESPCommand] {
        let key = RESPArgument(context.names.stream(of: name))
        let isWatched = !replies[0].isRedirect && !replies[0].isTransient
        let stream = StreamHead(groups: replies[1], stream: replies[2])
        var commands = [RESPCommand("MULTI")]
        if isWatched, Self.isMissing(replies) {
            commands += creation(of: name, key: key, after: room?.epoch ?? 0)
        } else if isWatched, let stream, isNeeded(for: stream, of: name, room: room) {
            // The key only has to abort concurrent transactions, so it can expire.
            let watched = RESPArgument(context.names.renewal(of: name))
            commands.append(
                context.isCluster
                    ? context.lifetime(of: name).touch(hasCursors: stream.hasCursors)
                    : RESPCommand("SET", watched, RESPArgument(context.settings.node), "PX", "60000")
            )
            commands += updates(for: stream, of: name, room: room, key: key)
        }
        return commands + [
            RESPCommand("XINFO", "GROUPS", key), RESPCommand("XINFO", "STREAM", key), RESPCommand("EXEC"),
        ]
    }

    /// Other nodes may still have the room open in the epoch of a stream that has expired or was deleted. The new
    /// stream must refuse their appends from the start, because no subscriber would read them.
    private func creation(of name: RoomName, key: RESPArgument, after former: UInt64) -> [RESPCommand] {
        let epoch = StreamLineage.Epoch(at: context.wall, after: former)
        let id = RESPArgument(epoch.groupID.description)
        var commands = [
            RESPCommand("XGROUP", "CREATE", key, RESPArgument(StreamPosition.epochGroup), id, "MKSTREAM"),
            RESPCommand(
                "XSETID",
                key,
                RESPArgument(StreamPosition.id(Position(epoch: epoch.number, offset: 0)).description)
            ),
        ]
        if !history.id.isEmpty { commands.append(recordHistory(of: name, key: key, epoch: epoch)) }
        if context.policy(for: name).retentionMilliseconds > 0 {
            commands.append(context.lifetime(of: name).touch(hasCursors: false))
        }
        return commands
    }

    private func updates(for stream: StreamHead, of name: RoomName, room: StreamRoom?, key: RESPArgument)
        -> [RESPCommand]
    {
        func group(_ verb: RESPArgument, _ name: String, _ id: StreamID? = nil) -> RESPCommand {
            RESPCommand(
                ["XGROUP", verb, key, RESPArgument(name)] + (id.map { [RESPArgument($0.description)] } ?? [])
            )
        }
        func former(_ epoch: StreamLineage.Epoch) -> String { StreamPosition.formerGroups + String(epoch.number) }
        let old = stream.lineage
        var epoch = old.current
        var commands: [RESPCommand] = []
        if !history.trusts(stream, in: slot(of: name)) || stream.isOverrun || isTruncated(stream, room: room) {
            // A stream that contains the largest possible id cannot be used any more: the server refuses all further
            // entries.
            func next(_ number: UInt64) -> UInt64 { number == .max ? number : number + 1 }
            let number = max(context.wall, next(max(old.current.number, room?.epoch ?? 0, stream.last.milliseconds)))
            // Offsets continue after the surviving messages. If entries from other programs have used up the ids, a new
            // numbering starts.
            epoch = StreamLineage.Epoch(number, start: stream.isOverrun ? 0 : stream.head.next - 1)
            let end = StreamPosition.id(Position(epoch: epoch.number, offset: epoch.start))
            // From now on, the server refuses an XADD to the old epoch.
            commands.append(RESPCommand("XSETID", key, RESPArgument(end.description)))
            commands.append(group("SETID", StreamPosition.epochGroup, epoch.groupID))
            let kept = stream.isOverrun ? 0 : Self.formerEpochLimit
            for epoch in old.epochs.dropLast().dropLast(max(0, kept - 1)) {
                commands.append(group("DESTROY", former(epoch)))
            }
            if kept > 0 { commands.append(group("CREATE", former(old.current), old.current.groupID)) }
            // A migration spares the consumers a gap. It still starts an epoch, because a failover of this master can
            // undo the renewal, and the stream must then not reuse the ids of the lost messages.
            if history.hasImported(stream, in: slot(of: name)), !isTruncated(stream, room: room) {
                commands.append(group("DESTROY", StreamPosition.movesGroup))
                commands.append(group("CREATE", StreamPosition.movesGroup, StreamID(stream.intactEpoch, number)))
            }
        }
        if !history.id.isEmpty, stream.history != history.id || epoch != old.current {
            if let known = stream.history { commands.append(group("DESTROY", StreamPosition.historyGroups + known)) }
            commands.append(recordHistory(of: name, key: key, epoch: epoch))
        }
        return commands
    }
}
