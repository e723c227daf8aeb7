/// The channels, shard channels and patterns that one connection is subscribed to.
struct Subscriptions {
    enum Kind: Int, Sendable {
        case channel
        case shard
        case pattern

        init(_ kind: RESPNode.ChannelKind) { self = kind == .channel ? .channel : .shard }

        /// The first word of an acknowledgement.
        func word(isSubscribing: Bool) -> String {
            ["", "s", "p"][rawValue] + (isSubscribing ? "subscribe" : "unsubscribe")
        }
    }

    /// For each kind, the names with sequence numbers that record the order of subscription.
    private var numbers: [[[UInt8]: UInt64]] = Subscriptions.none
    private var lastNumber: UInt64 = 0
    /// The total over all kinds. It is cached, because every command checks it.
    private(set) var count = 0

    /// Shared by all connections that have never subscribed.
    private static let none: [[[UInt8]: UInt64]] = [[:], [:], [:]]

    var isEmpty: Bool { count == 0 }

    func count(of kind: Kind) -> Int { numbers[kind.rawValue].count }

    /// The number in an acknowledgement. As in Redis, channels and patterns count together.
    func acknowledgedCount(of kind: Kind) -> Int { kind == .shard ? count(of: .shard) : count - count(of: .shard) }

    func contains(_ kind: Kind, _ name: [UInt8]) -> Bool { numbers[kind.rawValue][name] != nil }

    /// The oldest subscription comes first.
    func names(of kind: Kind) -> [[UInt8]] { numbers[kind.rawValue].sorted { $0.value < $1.value }.map(\.key) }

    func unorderedNames(of kind: Kind) -> some Collection<[UInt8]> { numbers[kind.rawValue].keys }

    func areAllowed(to user: RedisUser) -> Bool {
        user.allowsEverything
            || [Kind.channel, .shard, .pattern].allSatisfy { kind in
                unorderedNames(of: kind).allSatisfy { user.mayUse(channel: $0, isPattern: kind == .pattern) }
            }
    }

    /// Returns false if there is such a subscription already.
    mutating func insert(_ kind: Kind, _ name: [UInt8]) -> Bool {
        guard !contains(kind, name) else { return false }
        lastNumber += 1
        numbers[kind.rawValue][name] = lastNumber
        count += 1
        return true
    }

    /// Returns false if there is no such subscription.
    mutating func remove(_ kind: Kind, _ name: [UInt8]) -> Bool {
        guard contains(kind, name) else { return false }
        numbers[kind.rawValue][name] = nil
        count -= 1
        return true
    }
}

/// The acknowledgements of one SUBSCRIBE, SSUBSCRIBE or PSUBSCRIBE. They are sent in the order of its names.
final class Acknowledgements {
    /// What the connection has to do next.
    enum Step: Equatable {
        /// Send these requests to the broker.
        case ask([Request])
        case acknowledge([UInt8])
        case refuse(String)
        /// Wait for an answer of the broker.
        case wait
        case finish
    }

    struct Request: Equatable {
        let number: UInt64
        let name: [UInt8]
    }

    private enum State: Equatable {
        /// The broker has not answered yet.
        case open
        case ready
        case failed(String)
    }

    /// The maximum number of channels per command that the broker handles at a time. With 30,000 in one go, a turn of
    /// the loop would take so long that other nodes would suspect this one of having failed.
    static let window = 512

    let kind: Subscriptions.Kind
    private let names: [[UInt8]]
    private var states: [State]
    /// The index of the first acknowledgement that is not written yet.
    private var written = 0
    /// The index of the first name that the broker has not been asked for.
    private var asked = 0
    /// The number of the request for the first name. The others follow.
    private let first: UInt64

    /// The broker is asked once for each name that `needsBroker`. The others are acknowledged in their turn.
    init(_ kind: Subscriptions.Kind, _ names: [[UInt8]], first: UInt64, needsBroker: ([UInt8]) -> Bool) {
        self.kind = kind
        self.names = names
        self.first = first
        var seen: Set<[UInt8]> = []
        states = names.map { needsBroker($0) && seen.insert($0).inserted ? .open : .ready }
    }

    func next() -> Step {
        guard written < names.count else { return .finish }
        if written == asked {
            // Patterns are requested together, however many there are.
            asked = kind == .pattern ? names.count : min(names.count, written + Acknowledgements.window)
            let open = (written..<asked).filter { states[$0] == .open }
            return .ask(open.map { Request(number: first + UInt64($0), name: names[$0]) })
        }
        guard states[written] != .open else { return .wait }
        defer { written += 1 }
        if case .failed(let error) = states[written] { return .refuse(error) }
        return .acknowledge(names[written])
    }

    /// Records the broker's answer. Returns false if the request does not belong to this command.
    @discardableResult
    func answer(_ request: UInt64, error: String? = nil) -> Bool {
        guard request >= first, request - first < UInt64(names.count) else { return false }
        states[Int(request - first)] = error.map { .failed($0) } ?? .ready
        return true
    }

    /// The names that the broker was asked for, and has not confirmed.
    var unconfirmed: [[UInt8]] { (written..<asked).filter { states[$0] == .open }.map { names[$0] } }
}
