import ClientProtocol
import Hubs

/// Identifies a message on a shard. A delta always leads from the message before it.
struct DeltaKey: Hashable {
    /// Stands for a room in one epoch.
    let series: UInt64
    let isStored: Bool
    /// The offset of a stored message. The others are counted.
    let number: UInt64

    /// For a marker, whose offset may stand for the message that was erased. No delta leads from or to it.
    static let marker = DeltaKey(series: 0, isStored: true, number: 0)

    var previous: DeltaKey { DeltaKey(series: series, isStored: isStored, number: number &- 1) }
}

/// The messages that a shard has recently sent to subscriptions with deltas, and their deltas. Live subscribers and
/// those that catch up share them. A message whose predecessor is no longer here is sent in full.
final class DeltaCache {
    static let maxBytes = 16 << 20

    private final class Entry {
        let publication: OutgoingPublication
        /// The delta is nil if it would save nothing.
        var deltas: [(format: ClientFormat, delta: [UInt8]?)] = []

        init(_ publication: OutgoingPublication) { self.publication = publication }
    }

    private var rooms: [HubRoomID: (series: UInt64, unstored: UInt64)] = [:]
    private var lastSeries: UInt64 = 0
    /// When `recent` has half of the bytes, it replaces `older`.
    private var recent: [DeltaKey: Entry] = [:]
    private var older: [DeltaKey: Entry] = [:]
    private var recentBytes = 0
    /// How often two messages were compared.
    private(set) var comparisons = 0

    /// The id now stands for another room or epoch.
    func restart(_ room: HubRoomID) {
        lastSeries += 1
        rooms[room] = (lastSeries, 0)
    }

    /// - Parameter offset: nil for a message that is not stored.
    func key(in room: HubRoomID, offset: UInt64?) -> DeltaKey {
        guard var state = rooms[room] else { preconditionFailure("the room was not registered") }
        if offset == nil { state.unstored += 1 }
        rooms[room] = state
        return DeltaKey(series: state.series, isStored: offset != nil, number: offset ?? state.unstored)
    }

    /// - Parameter size: the memory that the publication holds.
    func keep(_ publication: OutgoingPublication, size: Int, as key: DeltaKey) {
        guard size <= 2 * FossilDelta.maxBytes, entry(key) == nil else { return }
        reserve(size + 512)
        recent[key] = Entry(publication)
    }

    func delta(to key: DeltaKey, as format: ClientFormat) -> [UInt8]? {
        guard let target = entry(key) else { return nil }
        if let known = target.deltas.first(where: { $0.format == format }) { return known.delta }
        guard let base = entry(key.previous)?.publication else { return nil }
        let delta = FossilDelta.make(from: base.document(as: format), to: target.publication.document(as: format))
        comparisons += 1
        target.deltas.append((format, delta))
        reserve(delta?.capacity ?? 0)
        return delta
    }

    private func entry(_ key: DeltaKey) -> Entry? { recent[key] ?? older[key] }

    private func reserve(_ bytes: Int) {
        if recentBytes + bytes > DeltaCache.maxBytes / 2 {
            older = recent
            recent = [:]
            recentBytes = 0
        }
        recentBytes += bytes
    }
}
