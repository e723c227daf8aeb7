import DequeModule
import Primitives
import RESP

/// A connection's `CLIENT TRACKING`, with the errors of Redis 7.0.
struct Tracking {
    /// What the client has asked for.
    struct Options {
        var choice = Choice.all
        /// In BCAST mode, the prefixes whose changes the client is notified of. Otherwise nil.
        var prefixes: [[UInt8]]?
        /// The client is not notified of its own changes.
        var isNoLoop = false
        /// The client that receives the invalidations, or nil for this one.
        var redirection: Redirection?
    }

    /// Which reads the client wants to cache.
    enum Choice {
        case all
        /// Only those after CLIENT CACHING YES.
        case optIn
        /// All but those after CLIENT CACHING NO.
        case optOut
    }

    struct Redirection {
        var client: UInt64
        var shard: RESPEdge
    }

    /// The maximum number of prefixes per client.
    private static let prefixesMax = 16_384

    /// Nil while tracking is off. The prefixes are sorted.
    private(set) var options: Options?
    /// The redirection target has disconnected.
    private(set) var isRedirectionBroken = false
    /// CLIENT CACHING was sent for the next command.
    private(set) var hasChosen = false
    /// The keys of the last command that reads and may block.
    private var awaited: [[UInt8]] = []
    private var held = HeldInvalidations()

    var isOn: Bool { options != nil }
    /// The client that receives the invalidations: 0 for this one, or -1 without tracking.
    var redirectedClient: Int64 { options.map { Int64(bitPattern: $0.redirection?.client ?? 0) } ?? -1 }

    /// The flags for CLIENT TRACKINGINFO.
    var flags: [String] {
        guard let options else { return ["off"] }
        var flags = ["on"]
        if options.prefixes != nil { flags.append("bcast") }
        switch options.choice {
        case .all: break
        case .optIn: flags += hasChosen ? ["optin", "caching-yes"] : ["optin"]
        case .optOut: flags += hasChosen ? ["optout", "caching-no"] : ["optout"]
        }
        if options.isNoLoop { flags.append("noloop") }
        if isRedirectionBroken { flags.append("broken_redirect") }
        return flags
    }

    // MARK: Turning it on and off

    /// Returns why the client cannot change to these options. `isBoth` is true if it has said OPTIN and OPTOUT.
    func refusal(of wanted: Options, isBoth: Bool) -> String? {
        if let options, (options.prefixes == nil) != (wanted.prefixes == nil) {
            return "ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then "
                + "re-enabling it with a different mode."
        }
        if wanted.prefixes != nil, wanted.choice != .all {
            return "ERR OPTIN and OPTOUT are not compatible with BCAST"
        }
        if isBoth { return "ERR You can't specify both OPTIN mode and OPTOUT mode" }
        if let options, options.choice != .all, wanted.choice != .all, options.choice != wanted.choice {
            return "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then "
                + "re-enabling it with a different mode."
        }
        return prefixError(wanted.prefixes ?? [])
    }

    /// With overlapping prefixes, a client would be notified of one change several times.
    private func prefixError(_ prefixes: [[UInt8]]) -> String? {
        guard !prefixes.isEmpty else { return nil }
        let known = options?.prefixes ?? []
        guard known.count + prefixes.count <= Tracking.prefixesMax else {
            return "ERR too many prefixes: at most \(Tracking.prefixesMax)"
        }
        // If any two overlap, so do two that are neighbours in sorted order.
        let all = (prefixes + known).enumerated().sorted { $0.element.lexicographicallyPrecedes($1.element) }
        for (a, b) in zip(all, all.dropFirst()) where b.element.starts(with: a.element) {
            let (prefix, other) = a.offset < b.offset ? (a, b) : (b, a)
            let kind = other.offset < prefixes.count ? "another provided" : "an existing"
            return "ERR Prefix '\(String(decoding: prefix.element, as: UTF8.self))' overlaps with \(kind) prefix "
                + "'\(String(decoding: other.element, as: UTF8.self))'. Prefixes for a single client must not overlap."
        }
        return nil
    }

    /// New prefixes are added to the existing ones.
    mutating func turnOn(_ wanted: Options) {
        var wanted = wanted
        if let prefixes = wanted.prefixes {
            // BCAST alone means every key.
            let all = Set(prefixes.isEmpty ? [[]] : prefixes).union(options?.prefixes ?? [])
            wanted.prefixes = all.sorted { $0.lexicographicallyPrecedes($1) }
        }
        options = wanted
        isRedirectionBroken = false
        hasChosen = false
        awaited = []
    }

    mutating func turnOff() { self = Tracking() }

    /// Records that the redirection target has disconnected, and returns its id. Nil if there is no redirection.
    mutating func breakRedirection() -> UInt64? {
        guard let client = options?.redirection?.client else { return nil }
        isRedirectionBroken = true
        return client
    }

    // MARK: Reads

    /// CLIENT CACHING, with its argument in lower case. Returns an error if it does not suit the mode.
    mutating func choose(_ word: String) -> String? {
        guard let options else {
            return
                "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode "
                + "enabled"
        }
        switch word {
        case "yes" where options.choice != .optIn:
            return "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode."
        case "no" where options.choice != .optOut:
            return "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode."
        case "yes", "no":
            hasChosen = true
            return nil
        default: return "ERR syntax error"
        }
    }

    mutating func forgetChoice() { hasChosen = false }

    /// True if the keys of the next command have to be remembered.
    var wantsReads: Bool {
        guard let options, options.prefixes == nil else { return false }
        return switch options.choice {
        case .all: true
        case .optIn: hasChosen
        case .optOut: !hasChosen
        }
    }

    /// Records the keys of a read that may block.
    mutating func awaitKeys(_ keys: [[UInt8]]) { awaited = keys }

    mutating func takeAwaitedKeys() -> [[UInt8]] {
        defer { awaited = [] }
        return awaited
    }

    // MARK: Invalidations

    var holdsInvalidations: Bool { !held.isEmpty }

    /// Keeps an invalidation until the batch with this request is answered.
    mutating func hold(_ invalidation: Invalidation, behind batch: UInt64) { held.add(invalidation, behind: batch) }

    /// Returns the oldest invalidation that may be written when all batches up to this request are answered.
    mutating func nextInvalidation(answered batch: UInt64) -> Invalidation? { held.next(answered: batch) }
}

/// What a client has to drop from its cache.
enum Invalidation: Equatable, Sendable {
    case keys([[UInt8]])
    case everything

    /// In RESP2, it is encoded as a Pub/Sub message.
    func encoded(isRESP3: Bool) -> [UInt8] {
        var writer = RESPWriter(version: isRESP3 ? 3 : 2)
        if isRESP3 {
            writer.push(2)
            writer.bulk("invalidate")
        } else {
            writer.array(3)
            writer.bulk("message")
            writer.bulk("__redis__:invalidate")
        }
        switch self {
        case .keys(let keys):
            writer.array(keys.count)
            for key in keys { writer.bulk(key) }
        case .everything: writer.null()
        }
        return writer.bytes
    }
}

/// Invalidations that have to follow replies which are not written yet.
///
/// A reply in flight may predate a change. If the invalidation overtook that reply, the client would cache the stale
/// value forever. So an invalidation that arrives while a batch is in flight is written after that batch's replies.
struct HeldInvalidations {
    private var rows: Deque<(batch: UInt64, invalidation: Invalidation)> = []
    private var bytes = 0

    /// If the held key names exceed this size, the client's whole cache is invalidated instead.
    static let byteLimit = 1 << 20

    var isEmpty: Bool { rows.isEmpty }

    /// - Parameter batch: the number of the last batch that must be answered first.
    mutating func add(_ invalidation: Invalidation, behind batch: UInt64) {
        if let last = rows.last, last.batch == batch, last.invalidation == .everything { return }
        if case .keys(let keys) = invalidation {
            bytes += keys.reduce(64) { $0 + $1.count + 32 }
            if bytes <= HeldInvalidations.byteLimit { return rows.append((batch, invalidation)) }
        }
        // This leaves at most one row per batch in flight, so the size stays bounded.
        rows.removeAll { $0.invalidation != .everything }
        rows.append((batch, .everything))
        bytes = 0
    }

    /// Removes and returns the oldest invalidation if all batches that it has to follow are answered.
    mutating func next(answered batch: UInt64) -> Invalidation? {
        guard let first = rows.first, first.batch <= batch else { return nil }
        rows.removeFirst()
        if rows.isEmpty { bytes = 0 }
        return first.invalidation
    }
}
