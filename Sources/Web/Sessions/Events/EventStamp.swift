import FanOut
import Hubs
import Primitives
import Rooms

/// Puts the client's positions in front of each event that changes them, so that a stream can break after any event.
final class EventStamp: OutputStamp {
    /// The last list that was stamped on a shard. The subscribers of a room are flushed one after the other, and those
    /// with the same rooms and positions share the result.
    final class Cache {
        fileprivate var turn = UInt64.max
        fileprivate var list = FrameList.empty
        fileprivate var before: EventPositions?
        fileprivate var after: EventPositions?
        fileprivate var bytes: [UInt8] = []
    }

    private static let growthLimit = 128 << 10

    private let dispatcher: PublicationDispatcher
    private let form: PublicationForm
    private let cache: Cache
    private(set) var positions: EventPositions
    /// The client has been sent `positions`.
    private var isAnnounced = false

    init(_ positions: EventPositions, _ dispatcher: PublicationDispatcher, _ form: PublicationForm, _ cache: Cache) {
        self.positions = positions
        self.dispatcher = dispatcher
        self.form = form
        self.cache = cache
    }

    /// The next event carries the new position, whatever its kind.
    func set(_ index: Int, room: HubRoomID, position: Position?) {
        positions.set(index, room: room, position: position)
        isAnnounced = false
    }

    func stamp(_ frame: OutboundFrame) -> [UInt8] {
        guard positions.advance(past: frame) || !isAnnounced else { return frame.bytes }
        isAnnounced = true
        var bytes = form.frame(expecting: idSize + frame.count) { positions.appendID(to: &$0.bytes) }
        bytes += frame.bytes
        return bytes
    }

    func stamp(_ list: FrameList) -> [UInt8]? {
        // Frames belong to one form, so equal lists imply equal forms.
        if isAnnounced, cache.turn == dispatcher.turn, cache.list == list, cache.before == positions,
            let after = cache.after
        {
            positions = after
            return cache.bytes
        }
        guard dispatcher.delivery.count(of: list) * idSize <= EventStamp.growthLimit else { return nil }
        cache.turn = dispatcher.turn
        cache.list = list
        cache.before = isAnnounced ? positions : nil
        cache.bytes = dispatcher.delivery.frames(of: list).flatMap { stamp($0) }
        cache.after = positions
        return cache.bytes
    }

    /// An estimate in bytes.
    private var idSize: Int { 44 * positions.count }
}
