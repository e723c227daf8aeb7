import Hubs
import Primitives
import RESP
import Rooms

/// Tails the streams that have subscribers on this node, and delivers their entries to the hubs.
final class StreamReaders {
    /// The hubs that subscribe to one room.
    struct Subscribers {
        /// Hubs that know the room's position and receive its messages.
        fileprivate var live: [Int] = []
        /// Hubs that are waiting for the room's position.
        fileprivate var waiting: [Int] = []
        /// The next offset to deliver. It only advances while the room is being read.
        fileprivate var next: UInt64 = 0

        var hasLiveHubs: Bool { !live.isEmpty }
        var isEmpty: Bool { live.isEmpty && waiting.isEmpty }
    }

    /// The state of a dedicated connection that runs one blocking XREAD at a time.
    private enum Reader {
        case idle, reading
        /// The XREAD in flight does not cover all rooms, and has to be interrupted.
        case stale(nextUnblock: Instant)
    }

    private let context: BackplaneContext
    private let rooms: StreamRegistry
    private var readers: [Reader]

    init(_ context: BackplaneContext, rooms: StreamRegistry) {
        self.context = context
        self.rooms = rooms
        readers = Array(repeating: .idle, count: rooms.readerCount)
    }

    // MARK: Time and the link

    func tick() {
        for index in readers.indices {
            if case .stale(let nextUnblock) = readers[index], context.now >= nextUnblock { unblock(index) }
        }
    }

    func onLinkLost() {
        for index in readers.indices { readers[index] = .idle }
    }

    // MARK: Subscribers

    func register(hub: Int, for name: RoomName) {
        // If there are too many rooms, the hub gets no reply and times out.
        guard let room = rooms.findOrAdd(name) else { return }
        guard !room.subscribers.live.contains(hub), !room.subscribers.waiting.contains(hub) else { return }
        room.subscribers.waiting.append(hub)
        // Without Redis, a new subscriber starts at the last position that this node has read. Reading resumes from
        // there later.
        if room.isBeingRead || (context.link.isFallback && room.epoch > 0 && room.subscribers.next > 0) {
            admitWaitingHubs(to: room, first: room.subscribers.next)
        } else {
            rooms.open(room)
        }
    }

    func unregister(hub: Int, from name: RoomName) {
        guard let room = rooms[name] else { return }
        room.subscribers.live.removeAll { $0 == hub }
        room.subscribers.waiting.removeAll { $0 == hub }
        room.lastUsed = context.now
    }

    /// Starts or resumes delivery from a stream that has just been opened.
    func onOpened(_ room: StreamRoom, head: RoomHead, isSameEpoch: Bool) {
        if room.subscribers.hasLiveHubs {
            if isSameEpoch { resume(room, head: head) } else { reset(room) }
        }
        if !room.subscribers.waiting.isEmpty {
            if !room.subscribers.hasLiveHubs { room.subscribers.next = head.next }
            admitWaitingHubs(to: room, first: min(head.first, room.subscribers.next))
        }
    }

    /// Messages may have been trimmed while this node could not read. The hubs learn of such a gap from `next`.
    private func resume(_ room: StreamRoom, head: RoomHead) {
        let next = max(room.subscribers.next, min(head.first, head.next))
        room.subscribers.next = next
        for hub in room.subscribers.live { context.notify(hub, .resumed(room.name, epoch: room.epoch, next: next)) }
        read(room.reader)
    }

    /// The epoch has changed, so an old offset may now belong to a message that the subscriber has not seen.
    private func reset(_ room: StreamRoom) {
        context.counters.resets += 1
        context.emit(.roomReset(room.name.description))
        for hub in room.subscribers.live { context.notify(hub, .roomReset(room.name)) }
        room.subscribers.live.removeAll()
    }

    private func admitWaitingHubs(to room: StreamRoom, first: UInt64) {
        let head = RoomHead(epoch: room.epoch, first: first, next: room.subscribers.next)
        let former = room.lineage?.former ?? []
        for hub in room.subscribers.waiting {
            context.notify(hub, .registered(room.name, head: head, live: true, former: former))
            room.subscribers.live.append(hub)
        }
        room.subscribers.waiting.removeAll()
        read(room.reader)
    }

    // MARK: Reading

    /// Sends an XREAD for all of a reader's rooms, interrupting the one in flight first if necessary.
    private func read(_ index: Int) {
        guard context.isUp else { return }
        switch readers[index] {
        case .idle: break
        case .reading: return unblock(index)
        case .stale: return
        }
        var keys: [RESPArgument] = []
        var ids: [RESPArgument] = []
        for case let room? in rooms.slots where room.reader == index && room.isBeingRead {
            let delivered = Position(epoch: room.epoch, offset: room.subscribers.next - 1)
            keys.append(RESPArgument(room.key))
            ids.append(RESPArgument(StreamPosition.id(delivered).description))
        }
        guard !keys.isEmpty else { return }
        keys.append(wakeUpKey(index))
        ids.append("$")
        readers[index] = .reading
        let (count, block) = (context.settings.readCount, context.settings.readBlock)
        let head: [RESPArgument] = [
            "XREAD", "COUNT", RESPArgument(count), "BLOCK", RESPArgument(block.milliseconds), "STREAMS",
        ]
        context.outbox.append(.send(.reader(index), RESPCommand(head + keys + ids), extraTimeout: block))
    }

    private func wakeUpKey(_ index: Int) -> RESPArgument {
        RESPArgument(context.names.wakeUp(process: context.settings.seed, reader: index))
    }

    /// Interrupts an XREAD by writing to a stream that it includes, because hosted services disable CLIENT UNBLOCK.
    /// This has no effect if the server has not received the XREAD yet, so `tick` repeats it.
    private func unblock(_ index: Int) {
        readers[index] = .stale(nextUnblock: context.now + .milliseconds(100))
        let key = wakeUpKey(index)
        let commands = [RESPCommand("XADD", key, "MAXLEN", "1", "*", "-", "-"), RESPCommand("PEXPIRE", key, "60000")]
        context.sendOnPool(commands, for: .ignored)
    }

    /// Handles the reply to an XREAD: a map of keys to entries in RESP3, an array of pairs in RESP2, or null if there
    /// were no entries.
    func onReply(reader index: Int, _ value: RESPValue) {
        readers[index] = .idle
        switch value {
        case .map(let parts):
            var row = 0
            while row + 1 < parts.count {
                deliver(key: parts[row], entries: parts[row + 1])
                row += 2
            }
        case .array(let pairs):
            for pair in pairs {
                guard let parts = pair.elements, parts.count == 2 else { continue }
                deliver(key: parts[0], entries: parts[1])
            }
        case .error(let text):
            // One bad key, such as one of the wrong type, fails the whole XREAD. Reopening each room isolates it.
            context.emit(.refused(text))
            for case let room? in rooms.slots where room.reader == index && room.isBeingRead {
                room.close(until: context.now + StreamRegistry.retryDelay)
            }
        default: break
        }
        read(index)
    }

    private func deliver(key: RESPValue, entries: RESPValue) {
        guard let name = key.bytes.flatMap({ context.names.room(ofStream: $0) }), let room = rooms[name],
            room.isBeingRead
        else { return }
        var publications: [Publication] = []
        for entry in (entries.elements ?? []).lazy.compactMap(StreamEntry.init) {
            guard entry.id.milliseconds == room.epoch else {
                // A new epoch started while the stream was being read.
                rooms.reopen(room)
                break
            }
            if entry.publication.offset >= room.subscribers.next { publications.append(entry.publication) }
        }
        guard let last = publications.last else { return }
        room.subscribers.next = last.offset + 1
        room.observe(offset: last.offset)
        context.counters.read += UInt64(publications.count)
        context.counters.broadcasts += UInt64(publications.count)
        for hub in room.subscribers.live {
            context.notify(hub, .publications(room.name, epoch: room.epoch, publications))
        }
    }
}
