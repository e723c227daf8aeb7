import Primitives
import RESP
import Rooms

/// What this node knows about a stored room and its stream.
final class StreamRoom {
    enum State {
        /// The state of the stream is unknown.
        case closed
        case opening
        /// `epoch` is the stream's epoch, as far as this node knows.
        case open
    }

    let name: RoomName
    let key: [UInt8]
    /// The index of the connection that reads the stream.
    let reader: Int
    private(set) var state = State.closed
    /// Nil until the stream has been opened for the first time.
    private(set) var lineage: StreamLineage?
    /// The highest offset of this epoch that this node has seen. If the stream ends before it, messages were lost.
    private(set) var highestSeen: UInt64 = 0
    var lastUsed: Instant
    var appends = AppendQueue()
    var subscribers = StreamReaders.Subscribers()
    var retention = StreamRetention.Schedule()
    private var reopensAt = Instant.zero

    init(name: RoomName, key: [UInt8], reader: Int, now: Instant) {
        self.name = name
        self.key = key
        self.reader = reader
        lastUsed = now
    }

    /// The stream's current epoch, or 0 if it is unknown.
    var epoch: UInt64 { lineage?.current.number ?? 0 }
    /// The stream belongs in its reader's XREAD.
    var isBeingRead: Bool { state == .open && subscribers.hasLiveHubs }
    /// Subscribers or queued appends need the stream to be open.
    var isNeeded: Bool { !subscribers.isEmpty || appends.hasQueued }
    var isIdle: Bool { !isNeeded && appends.inFlight == 0 && state != .opening }

    /// The id after which an XREAD continues.
    var lastDelivered: RESPArgument {
        RESPArgument(StreamPosition.id(Position(epoch: epoch, offset: subscribers.next - 1)).description)
    }

    /// The position of an entry, in the current epoch if the entry belongs to its numbering.
    func position(at id: StreamID) -> Position {
        if let lineage, let offset = lineage.offset(ofEntry: id) { return Position(epoch: epoch, offset: offset) }
        return Position(epoch: id.milliseconds, offset: id.sequence &+ 1)
    }

    func observe(offset: UInt64) { highestSeen = max(highestSeen, offset) }

    /// Returns false if the room is already being opened, or is backing off.
    func startOpening(at now: Instant) -> Bool {
        guard state != .opening, now >= reopensAt else { return false }
        state = .opening
        return true
    }

    func finishOpening(_ stream: StreamHead, at now: Instant) {
        precondition(state == .opening)
        state = .open
        lastUsed = now
        lineage = stream.lineage
        highestSeen = stream.head.next - 1
    }

    func close() { state = .closed }

    func close(until time: Instant) {
        close()
        delayReopening(until: time)
    }

    func delayReopening(until time: Instant) { reopensAt = time }
}
