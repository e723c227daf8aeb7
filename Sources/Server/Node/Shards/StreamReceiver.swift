import Broker
import ClusterConfiguration
import EventLoops
import Hubs
import Keys
import Primitives
import RESP
import Sessions

/// Adds events to a Redis stream in database 0, each of them once however often it is sent.
final class StreamReceiver: EventReceiver {
    enum Target {
        /// An entry's id is made of its message's time and offset, so the stream rejects a repeat. That only works for
        /// one room.
        case lifecycle(stream: String, length: Int)
        case feed(ClusterConfiguration.Feed)
    }

    /// Adds a feed's events as far as the stream has space, and returns how many are left. The second key has the last
    /// offset of each room, by its epoch. An offset is needed until the room has stored its cursor, normally for a
    /// second, and is kept for a week.
    private static let feedScript = """
        local stream, offsets, length = KEYS[1], KEYS[2], tonumber(ARGV[1])
        local left = (#ARGV - 1) / 3
        local space = length - redis.call('XLEN', stream)
        if space < left and space < length and #redis.call('XINFO', 'GROUPS', stream) > 0 then
          space = space + redis.call('XTRIM', stream, 'MAXLEN', math.max(0, length - left), 'ACKED')
        end
        for i = 2, #ARGV, 3 do
          local epoch, offset = ARGV[i], ARGV[i + 1]
          if tonumber(offset) > tonumber(redis.call('HGET', offsets, epoch) or 0) then
            if space <= 0 then break end
            redis.call('XADD', stream, '*', 'event', ARGV[i + 2])
            redis.call('HSETEX', offsets, 'EX', 604800, 'FIELDS', 1, epoch, offset)
            space = space - 1
          end
          left = left - 1
        end
        return left
        """
    private static let pauseWhenFull = Interval.milliseconds(50)

    private let target: Target
    private let broker: Broker
    private let shard: Shard
    private var waiting: [SessionID: (ForwardFailure?) -> Void] = [:]

    init(_ target: Target, _ broker: Broker, _ shard: Shard) {
        self.target = target
        self.broker = broker
        self.shard = shard
    }

    var isIdle: Bool { waiting.isEmpty }

    func send(_ events: [ForwardedEvent], _ done: @escaping (ForwardFailure?) -> Void) {
        guard let session = broker.hub.openSession() else {
            return done(ForwardFailure("the node has reached its session limit"))
        }
        waiting[session] = done
        let (stream, commands) = commands(for: events)
        var batch = KeyBatch(kind: .commands)
        // If memory is short, a transaction is refused as a whole, and leaves no hole.
        batch.items = [.transaction(watches: [], commands: commands.map { (database: 0, arguments: $0) })]
        let partition = KeyShare.partition(ofSlot: HashSlot.slot(of: Array(stream.utf8)), broker.keyPartitions)
        let token = RequestToken(session: session, command: 0)
        broker.execute(token, keyPartition: partition, batch: batch.encoded()[...], isReadOnly: false)
        shard.setNeeds(.step)
    }

    private func commands(for events: [ForwardedEvent]) -> (stream: String, commands: [[[UInt8]]]) {
        func bytes(_ words: String...) -> [[UInt8]] { words.map { Array($0.utf8) } }
        switch target {
        case .lifecycle(let stream, let length):
            let start = bytes("XADD", stream, "MAXLEN", "~", "\(length)")
            return (stream, events.map { start + bytes("\($0.timestamp)-\($0.offset)", "event") + [$0.json] })
        case .feed(let feed):
            guard let offsets = feed.offsetsKey else { preconditionFailure("the configuration is valid") }
            let start = bytes("EVAL", StreamReceiver.feedScript, "2", feed.stream, offsets, "\(feed.length)")
            let arguments = events.flatMap { bytes(String($0.epoch, radix: 16), "\($0.offset)") + [$0.json] }
            return (feed.stream, [start + arguments])
        }
    }

    func handle(_ directives: [EdgeDirective]) {
        guard !waiting.isEmpty else { return }
        for case .keys(let token, let result) in directives {
            guard let done = waiting.removeValue(forKey: token.session) else { continue }
            broker.hub.closeSession(token.session)
            done(StreamReceiver.failure(in: result))
        }
    }

    private static func failure(in result: Result<KeyOutcome, RequestError>) -> ForwardFailure? {
        guard case .success(.replied(let bytes)) = result else {
            return ForwardFailure("Redis keys cannot be written: \(result)")
        }
        var parser = RESPReplyParser()
        var position = 0
        let whole = bytes.withUnsafeBytes { try? parser.next($0, from: &position) }
        let replies = whole?.elements ?? whole.map { [$0] } ?? []
        let errors = replies.compactMap(\.errorText)
        if let error = errors.first(where: { !$0.hasPrefix("ERR The ID specified in XADD is equal or smaller") }) {
            return ForwardFailure(error)
        }
        guard case .integer(let left)? = replies.first, left > 0 else { return nil }
        return ForwardFailure("the stream is full", kind: .full, retryAfter: pauseWhenFull)
    }
}
