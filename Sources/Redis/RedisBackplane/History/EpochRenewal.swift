import Hubs
import Primitives
import RESP
import Rooms

/// Begins new epochs for the rooms after the server has changed to another history, once for all nodes.
///
/// If a master crashes, or a replica replaces it, messages that subscribers have seen may be lost, and the new server
/// gives their stream ids to other messages. Each stream therefore names the history in which its epoch began. A node
/// that opens a stream of another history begins the next epoch, behind the surviving messages, and closes the old
/// epoch in the same step. Nodes that have not noticed the change yet are then refused by the server when they append,
/// and read the stream's state again.
extension Backplane {
    /// The operation that continues when the stream has its new epoch.
    enum Renewal {
        case open
        case fetch(hub: Int, RoomRequest.Fetch, tries: Int)
    }

    /// The number of earlier epochs that a stream remembers. Each one is a failover or a crash within the stream's
    /// retention.
    private static let formerEpochs = 128

    // MARK: The server

    /// Asks the server for its history. Done with each new link, and when the history seems to have changed.
    func askHistory() {
        answers = ("", false)
        publish(.server, RESPCommand("INFO", "server"))
        publish(.logging, RESPCommand("CONFIG", "GET", "append*"))
        publish(.replication, RESPCommand("INFO", "replication"))
    }

    /// Checks once a second whether the server is still a master. A master that was made a replica still accepts
    /// PUBLISH, but the messages reach nobody else.
    func watchHistory() {
        guard now >= nextWatch, !isWatching, !history.id.isEmpty else { return }
        nextWatch = now + .seconds(1)
        isWatching = true
        publish(.watch, RESPCommand("INFO", "replication"))
    }

    func watched(_ value: RESPValue) {
        isWatching = false
        guard let text = value.text else { return }
        let said = ServerHistory(info: text)
        if said.isReplica { return leave(said) }
        // The shim has ids of its own, which do not tell its history.
        if said.id != history.id, history.id != "vencejo", answers == nil { askHistory() }
    }

    private func leave(_ replica: ServerHistory) {
        outbox.append(.disconnect("\(server) is a replica of \(replica.source): what is published there stays there"))
    }

    /// The last answer to `askHistory` has arrived. Users without the permission to ask get no history.
    func learned() {
        guard let answers else { return }
        self.answers = nil
        var told = ServerHistory(info: answers.info)
        told.isLogged = answers.isLogged
        if told.isReplica { return leave(told) }
        if told.id.isEmpty {
            emit(.refused("INFO: a failover that loses messages is noticed only where a stream is shorter (+info)"))
        }
        let last = lastHistory
        let isContinued = last.map {
            told.continues($0.history, isSameServer: $0.server == server, witness: witness)
        }
        if isContinued == true, let last {
            continued.insert(last.history.id)
        } else {
            continued.removeAll()
        }
        history = told
        lastHistory = (told, server)
        hasHistory = true
        if link.phase == .restoring {
            restoredIfComplete()
        } else if isUp {
            restoreStreams()
        }
    }

    // MARK: Streams

    /// Returns true if the stream's epoch belongs to another history, messages were cut off, or the epoch has no id
    /// left. `room` is only passed if nothing is read or appended at the same time, so that no message can be newer
    /// than `stream`.
    func needsRenewal(_ stream: StreamHead, _ room: StreamRoom?) -> Bool {
        stream.isOverrun || isCut(stream, room) || !history.id.isEmpty && stream.history != history.id
    }

    /// Returns true if messages that this node has seen are lost.
    private func isCut(_ stream: StreamHead, _ room: StreamRoom?) -> Bool {
        guard let room, room.epoch == stream.head.epoch else { return false }
        return stream.head.next <= room.seen
    }

    /// Reads the stream's state and changes it in one transaction. `WATCH` makes it fail if another node was faster.
    ///
    /// Redis does not count `XSETID` and `XGROUP` as changes of a watched stream, so a key beside it changes as well.
    /// Otherwise a node could read the old epoch and then the last id of the new one. That looks like a stream without
    /// free ids, and the node would begin a new numbering, without the surviving messages.
    func renew(_ name: RoomName, _ renewal: Renewal) {
        let key = RESPArgument(names.stream(of: name))
        let id = number(.renew(name, renewal))
        let look = [
            RESPCommand("WATCH", key, RESPArgument(names.renewal(of: name))), RESPCommand("XINFO", "GROUPS", key),
            RESPCommand("XINFO", "STREAM", key),
        ]
        outbox.append(.transact(id, look))
    }

    /// Returns the next commands of a transaction, for the same connection.
    package func onTransaction(_ id: UInt64, _ values: [RESPValue]) -> [RESPCommand] {
        guard case .renew(let name, let renewal)? = poolRequests[id], values.count == 3 else {
            return [RESPCommand("UNWATCH")]
        }
        let key = RESPArgument(names.stream(of: name))
        var commands = [RESPCommand("MULTI")]
        if let stream = StreamHead(groups: values[1], stream: values[2]) {
            var room: StreamRoom?
            if case .open = renewal { room = roomIndex[name].flatMap { rooms[$0] } }
            if needsRenewal(stream, room) {
                // Only transactions that are running need the key.
                let mark = RESPArgument(names.renewal(of: name))
                commands.append(RESPCommand("SET", mark, RESPArgument(settings.node), "PX", "60000"))
                commands += self.renewal(of: stream, room, key)
            }
        }
        return commands + [
            RESPCommand("XINFO", "GROUPS", key), RESPCommand("XINFO", "STREAM", key), RESPCommand("EXEC"),
        ]
    }

    private func renewal(of stream: StreamHead, _ room: StreamRoom?, _ key: RESPArgument) -> [RESPCommand] {
        func group(_ verb: RESPArgument, _ name: String, _ place: StreamID? = nil) -> RESPCommand {
            RESPCommand(
                ["XGROUP", verb, key, RESPArgument(name)] + (place.map { [RESPArgument($0.description)] } ?? [])
            )
        }
        func former(_ epoch: StreamLineage.Epoch) -> String { StreamPosition.formerGroups + String(epoch.number) }
        let old = stream.lineage
        var epoch = old.current
        var commands: [RESPCommand] = []
        // A stream without a history is new, or was written by a program that did not store one.
        let isTrusted = stream.history.map { history.id.isEmpty || $0 == history.id || continued.contains($0) } ?? true
        if !isTrusted || stream.isOverrun || isCut(stream, room) {
            // A stream that contains the largest possible id cannot be used any more: the server refuses all further
            // entries.
            func next(_ number: UInt64) -> UInt64 { number == .max ? number : number + 1 }
            let number = max(wall, next(old.current.number), next(stream.last.milliseconds))
            // Offsets continue behind the surviving messages. If entries of other programs have used up the ids, a new
            // numbering begins.
            epoch = StreamLineage.Epoch(number, start: stream.isOverrun ? 0 : stream.head.next - 1)
            let end = StreamPosition.id(Position(epoch: epoch.number, offset: epoch.start))
            // From now on, the server refuses an XADD to the old epoch.
            commands.append(RESPCommand("XSETID", key, RESPArgument(end.description)))
            commands.append(group("SETID", StreamPosition.epochGroup, epoch.mark))
            let kept = stream.isOverrun ? 0 : Backplane.formerEpochs
            for epoch in old.epochs.dropLast().dropLast(max(0, kept - 1)) {
                commands.append(group("DESTROY", former(epoch)))
            }
            if kept > 0 { commands.append(group("CREATE", former(old.current), old.current.mark)) }
        }
        if !history.id.isEmpty, stream.history != history.id || epoch != old.current {
            if let known = stream.history { commands.append(group("DESTROY", StreamPosition.historyGroups + known)) }
            commands.append(group("CREATE", StreamPosition.historyGroups + history.id, epoch.mark))
        }
        return commands
    }

    func renewed(_ name: RoomName, _ renewal: Renewal, _ values: [RESPValue]?) {
        // Null means that the stream has changed in the meantime, perhaps because another node has already renewed it.
        let isOvertaken = values?.last == .null
        switch renewal {
        case .open:
            guard let row = roomIndex[name], let room = rooms[row], room.state == .opening else { return }
            if isOvertaken {
                room.state = .closed
                return open(room)
            }
            let answers = values?.last?.elements ?? []
            guard answers.count >= 2, answers.allSatisfy({ $0.errorText == nil }) else {
                return refuseOpening(room, values.map { $0 + answers })
            }
            opened(name, [.null] + answers.suffix(2))
        case .fetch(let hub, let fetch, let tries):
            guard isOvertaken || values?.last?.elements != nil else { return refuse(hub, fetch) }
            ask(hub, fetch, nil, tries: tries)
        }
    }
}

extension RESPValue {
    /// A script has blocked the server for longer than `busy-reply-threshold`, so the command was not executed.
    var isBusy: Bool { errorText?.hasPrefix("BUSY ") == true }
}
