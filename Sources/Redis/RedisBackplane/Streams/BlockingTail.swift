import Primitives
import RESP

/// Tails streams with one blocking XREAD per reader, which lists all of that reader's rooms.
final class BlockingTail: StreamTail {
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

    func tick() {
        for index in readers.indices {
            if case .stale(let nextUnblock) = readers[index], context.now >= nextUnblock { unblock(index) }
        }
    }

    func onLinkLost() {
        for index in readers.indices { readers[index] = .idle }
    }

    func read(_ room: StreamRoom) { read(room.reader) }
    func forget(_ room: StreamRoom) {}
    func onSignal(_ channel: [UInt8]) -> Bool { false }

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
            keys.append(RESPArgument(room.key))
            ids.append(room.lastDelivered)
        }
        guard !keys.isEmpty else { return }
        keys.append(wakeUpKey(index))
        ids.append("$")
        readers[index] = .reading
        let (count, block) = (context.settings.readCount, context.settings.readBlock)
        let head: [RESPArgument] = [
            "XREAD", "COUNT", RESPArgument(count), "BLOCK", RESPArgument(block.milliseconds), "STREAMS",
        ]
        context.sendOnReader(index, RESPCommand(head + keys + ids), extraTimeout: block)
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

    func onReply(reader index: Int, _ value: RESPValue, entryCount: Int) {
        readers[index] = .idle
        if let text = value.errorText {
            // One bad key, such as one of the wrong type, fails the whole XREAD. Reopening each room isolates it.
            context.emit(.refused(text))
            for case let room? in rooms.slots where room.reader == index && room.isBeingRead {
                room.close(until: context.now + StreamRegistry.retryDelay)
            }
        }
        read(index)
    }
}
