import Primitives

/// A Pub/Sub channel or pattern that a node has subscribers for.
package enum Subscribed: Hashable, Comparable, Sendable {
    /// The hash of a channel's name. Names would be larger, and can contain personal data.
    case channel(UInt64)
    case pattern(Glob)
    /// Matches every channel. A node reports this instead of its channels and patterns if it has too many to list.
    case everything

    package init(channel name: ArraySlice<UInt8>) {
        self = .channel(name.reduce(1) { SplitMix64.mix($0 ^ UInt64($1)) })
    }

    /// The approximate size of the encoding.
    package var byteCount: Int { if case .pattern(let glob) = self { glob.pattern.count + 6 } else { 9 } }

    static func encode(_ all: [Subscribed], into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(all.count))
        for one in all {
            switch one {
            case .channel(let hash):
                writer.write(UInt8(0))
                writer.write(hash)
            case .pattern(let glob):
                writer.write(UInt8(1))
                writer.writeBytes(glob.pattern)
            case .everything: writer.write(UInt8(2))
            }
        }
    }

    static func decode(from reader: inout ByteReader) throws(DecodeError) -> [Subscribed] {
        var all: [Subscribed] = []
        for _ in 0..<(try reader.readCount(limit: reader.remaining, "subscriptions")) {
            switch try reader.readByte() {
            case 0: all.append(.channel(try reader.read(UInt64.self)))
            case 1: all.append(.pattern(Glob(try reader.readBytes(limit: reader.remaining, "pattern"))))
            case 2: all.append(.everything)
            case let tag: throw .unknown(field: "subscription", value: UInt64(tag))
            }
        }
        return all
    }
}

/// A report of the channels and patterns that have got their first subscriber on the sender (a node or one of its
/// hubs), or lost their last one.
package struct SubscriberChanges: Equatable, Sendable {
    /// True if `added` replaces everything that the sender has reported before.
    package var isReplacement = false
    package var added: [Subscribed] = []
    package var removed: [Subscribed] = []

    package init() {}

    package var isEmpty: Bool { !isReplacement && added.isEmpty && removed.isEmpty }

    func encode(into writer: inout ByteWriter) {
        writer.write(UInt8(isReplacement ? 1 : 0))
        Subscribed.encode(added, into: &writer)
        Subscribed.encode(removed, into: &writer)
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        isReplacement = try reader.readByte() != 0
        added = try Subscribed.decode(from: &reader)
        removed = try Subscribed.decode(from: &reader)
    }
}

/// A key partition's list of the channels and patterns that have subscribers on each node. A node is identified by the
/// id of its relay for the partition. The list lags a little, because `SubscriberCensus` reports a few times a second.
///
/// A script can act on the result of PUBLISH, so all replicas must compute the same result. They therefore take it from
/// this replicated list, and not from the rooms. Since feature level 6.
package struct Subscribers: Sendable {
    private var byRelay: [UInt64: Set<Subscribed>] = [:]
    /// For each channel or pattern, the number of relays that list it.
    private var counts: [Subscribed: Int] = [:]
    /// The patterns among the keys of `counts`.
    private var patterns: Set<Glob> = []

    var relays: some Collection<UInt64> { byRelay.keys }

    /// The result of a script's PUBLISH, which counts nodes and so can be lower than the number of subscribers.
    ///
    /// Returns the number of nodes that list `channel`. If none does, returns 1 if a listed pattern or `everything`
    /// matches, and otherwise 0. Patterns never match the channels of SPUBLISH.
    package func count(of channel: [UInt8]) -> Int {
        if let nodes = counts[Subscribed(channel: channel[...])] { return nodes }
        if counts[.everything] != nil { return 1 }
        return !channel.starts(with: KeyPublication.shardPrefix) && patterns.contains { $0.matches(channel) } ? 1 : 0
    }

    mutating func apply(_ changes: SubscriberChanges, of relay: UInt64) {
        if changes.isReplacement { forget(relay: relay) }
        var listed = byRelay.removeValue(forKey: relay) ?? []
        for one in changes.removed where listed.remove(one) != nil { count(one, -1) }
        for one in changes.added where listed.insert(one).inserted { count(one, 1) }
        if !listed.isEmpty { byRelay[relay] = listed }
        assert(byRelay.isEmpty == counts.isEmpty, "each entry is counted once")
    }

    mutating func forget(relay: UInt64) { for one in byRelay.removeValue(forKey: relay) ?? [] { count(one, -1) } }

    private mutating func count(_ one: Subscribed, _ change: Int) {
        let count = counts[one, default: 0] + change
        counts[one] = count > 0 ? count : nil
        guard case .pattern(let glob) = one else { return }
        if count > 0 { patterns.insert(glob) } else { patterns.remove(glob) }
    }

    // MARK: Coding

    init() {}

    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(byRelay.count))
        for (relay, listed) in byRelay.sorted(by: { $0.key < $1.key }) {
            writer.write(relay)
            Subscribed.encode(listed.sorted(), into: &writer)
        }
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        for _ in 0..<(try reader.readCount(limit: reader.remaining, "relays")) {
            let relay = try reader.read(UInt64.self)
            var changes = SubscriberChanges()
            changes.added = try Subscribed.decode(from: &reader)
            apply(changes, of: relay)
        }
    }
}
