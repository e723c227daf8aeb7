import Hubs
import Primitives
import RESP
import Rooms

/// Looks for messages that other nodes have stored in this node's best-effort rooms, and tells the rooms' hubs.
///
/// Nodes share no settings, so one that is paused or cut off can miss that a room was stored for a while. The scan runs
/// after a reload, a pause or a reconnect, and once more when all other nodes must have reloaded. It creates no stream.
final class MissedMessageScan {
    private static let batchSize = 100
    /// A longer time between two ticks counts as a pause of the process.
    private static let pause = Interval.seconds(1)

    private let context: BackplaneContext
    private let pubSub: PubSubRooms
    /// The rooms that are left in this pass. Their order does not matter.
    private var unchecked: [RoomName] = []
    private var nextPass = Instant.distantFuture
    private var lastPass = Instant.zero
    /// Nothing is sent before this time. It is in the distant future while a request is in flight.
    private var nextRequest = Instant.zero
    private var lastTick: Instant

    init(_ context: BackplaneContext, pubSub: PubSubRooms) {
        self.context = context
        self.pubSub = pubSub
        lastTick = context.now
    }

    func start() { (nextPass, lastPass) = (context.now, context.now + HubSettings.reloadWindow) }

    /// Adds a room whose stream could not be read, or that comes from another server.
    func add(_ room: RoomName) { unchecked.append(room) }

    func tick() {
        if context.now - exchange(&lastTick, with: context.now) > Self.pause { start() }
        guard context.isUp, context.now >= nextRequest else { return }
        if context.now >= nextPass {
            nextPass = context.now < lastPass ? lastPass : .distantFuture
            unchecked = pubSub.rooms
        }
        guard !unchecked.isEmpty else { return }
        let rooms = unchecked.suffix(Self.batchSize).filter { pubSub.holds($0) && !context.settings.stores($0) }
        unchecked.removeLast(min(unchecked.count, Self.batchSize))
        guard !rooms.isEmpty else { return }
        nextRequest = .distantFuture
        context.sendByKey(rooms.map(read), for: .newest(rooms))
    }

    func read(newestOf room: RoomName) -> RESPCommand {
        RESPCommand("XREVRANGE", RESPArgument(context.names.stream(of: room)), "+", "-", "COUNT", "1")
    }

    func onNewestEntries(of rooms: [RoomName], _ values: [RESPValue]?) {
        guard let values, context.isUp, !values.contains(where: \.isTransient) else {
            // The other rooms come first, because their streams may be on masters that work.
            unchecked.insert(contentsOf: rooms, at: 0)
            nextRequest = context.now + StreamRegistry.retryDelay
            return
        }
        nextRequest = context.now
        for (room, value) in zip(rooms, values) { report(value, of: room) }
    }

    /// Ignores errors, because a deployment without stored rooms may not be allowed to read streams.
    func report(_ reply: RESPValue, of room: RoomName) {
        guard let entries = reply.elements else { return }
        let entry = entries.first.flatMap(StreamEntry.init)
        let last = Position(epoch: entry?.id.milliseconds ?? 0, offset: entry?.publication.offset ?? 0)
        for hub in pubSub.hubs(in: room) { context.notify(hub, .stored(room, last: last)) }
    }
}
