import Hubs
import Primitives
import Rooms
import Testing

/// A hub with one session and no relays. The test plays the owners, and reads the hub's output as text.
final class HubScene {
    let hub: Hub
    let session: SessionID
    let room = RoomName("a")
    /// The room as its owner has it. The messages 1 and 2 have expired.
    var head = RoomHead(epoch: 5, first: 3, next: 6)
    var lineage = EpochLineage()
    /// The requests that have no answer yet.
    private var reads: [RoomRequest.Fetch] = []
    private var questions: [(number: UInt64, partition: PartitionID)] = []
    private var output: [(text: String, count: Int)] = []
    private var now = Instant.zero

    var token: RequestToken { RequestToken(session: session, command: 1) }

    init(partitions: Int = 1, adjust: (inout HubSettings) -> Void = { _ in }) {
        var settings = HubSettings(map: PartitionMap(partitions: partitions), namespaces: MiniCluster.namespaces)
        adjust(&settings)
        hub = Hub(settings: settings, now: now)
        session = hub.openSession()!
    }

    func wait(milliseconds: UInt64) {
        collect()
        now = now + .milliseconds(milliseconds)
        hub.advance(now: now, wall: (now - .zero).milliseconds)
        hub.beginTurn()
        hub.tick()
    }

    /// Subscribes the session, and confirms the room's registration.
    func subscribe(_ options: SubscribeOptions = SubscribeOptions()) {
        hub.subscribe(token, room: room, options: options)
        expect("register")
        hub.receive(.registered(room, head: head, live: true))
    }

    // MARK: The owners

    func deliver(_ offsets: Range<UInt64>, epoch: UInt64 = 5) {
        hub.receive(.publications(room, epoch: epoch, messages(offsets)))
    }

    /// Says where the stream of a best-effort room ends, as in Redis mode.
    func reportStream(upTo offset: UInt64) {
        hub.receive(.stored(room, last: Position(epoch: offset == 0 ? 0 : 5, offset: offset)))
    }

    /// Answers the oldest read.
    func answerRead(cursor: UInt64? = nil, failure: RequestError? = nil) {
        collect()
        guard !reads.isEmpty else { return note("nothing to answer") }
        let read = reads.removeFirst()
        if let failure { return hub.receive(.fetched(token: read.token, room, .failure(failure))) }
        var reply = FetchReply(partition: read.partition, token: read.token, room: room, status: .ok, head: head)
        let wanted = messages(head.first..<head.next).filter { $0.offset >= read.from }
        reply.publications = Array(wanted.prefix(Int(read.limit)))
        reply.cursor = cursor
        reply.lineage = lineage
        hub.receive(.fetched(token: read.token, room, .success(reply)))
    }

    /// Answers all reads, and the few that follow from them.
    func answerReads() {
        for _ in 0..<5 {
            collect()
            if !reads.isEmpty { answerRead() }
        }
    }

    /// Answers the oldest query, or confirms the oldest change of patterns if there is no result.
    func answerQuestion(_ result: Result<ChannelReply, RequestError>? = nil) {
        collect()
        guard !questions.isEmpty else { return note("nothing to answer") }
        let (number, partition) = questions.removeFirst()
        guard let result else { return hub.receive(.counted(token: number)) }
        hub.receive(.channelReply(token: number, partition, result))
    }

    /// Message N was published at the second N.
    private func messages(_ offsets: Range<UInt64>) -> [Publication] {
        offsets.map { Publication(offset: $0, timestamp: $0 * 1000, body: [0]) }
    }

    // MARK: Output

    /// Compares the output since the last call. Of each step, the directives come before the requests.
    func expect(_ expected: String, at location: SourceLocation = #_sourceLocation) {
        let actual = takeOutput()
        #expect(actual == expected, sourceLocation: location)
    }

    func takeOutput() -> String {
        collect()
        defer { output = [] }
        return output.map { $0.count > 1 ? "\($0.count) × \($0.text)" : $0.text }.joined(separator: "; ")
    }

    private func collect() {
        for directive in hub.directives { note(text(of: directive)) }
        for (_, request) in hub.requests { note(take(request)) }
        hub.directives = []
        hub.requests = []
    }

    private func note(_ text: String) {
        if output.last?.text == text { output[output.count - 1].count += 1 } else { output.append((text, 1)) }
    }

    private func text(of directive: EdgeDirective) -> String {
        switch directive {
        case .published(_, .failure(let error)), .received(_, .failure(let error)), .channels(_, .failure(let error)),
            .subscribed(_, _, .failure(let error)), .history(_, _, .failure(let error)):
            return "\(error)"
        case .subscribed(_, _, .success(let result)):
            let start = "\(result.recovered ? "recovered" : "started") after \(result.offset)"
            let gap = result.gap.map { " with \(text(of: $0))" } ?? ""
            return "\(start) \(result.publications.map(\.offset))\(gap)"
        case .broadcast(_, let publication): return "broadcast \(publication.offset)"
        case .publications(_, _, let publications): return "messages \(publications.map(\.offset))"
        case .gap(_, _, let gap): return text(of: gap)
        case .dropped(_, _, let count): return "dropped \(count)"
        case .resubscribe: return "resubscribe"
        case .stranded: return "stranded"
        case .published, .received, .channels, .patternSubscribed: return "ok"
        default: return "\(directive)"
        }
    }

    private func text(of gap: Gap) -> String { "\(gap.reason) gap \(gap.from)...\(gap.to)" }

    private func take(_ request: RoomRequest) -> String {
        switch request {
        case .fetch(_, let read):
            reads.append(read)
            let what = read.limit == 0 ? "look up" : "read \(read.limit) from \(read.from)"
            return read.linearizable ? "\(what) with quorum" : what
        case .channelQuery(_, let number, let partition, _):
            questions.append((number, partition))
            return "query"
        case .patterns(_, let partition, let counts, let number):
            questions.append((number, partition))
            return "patterns \(counts.map(\.count))"
        case .acknowledge(_, let update, let isUrgent):
            return "\(isUrgent ? "urgent cursor" : "cursor") \(update.position.offset)"
        case .announce: return "announce"
        case .register: return "register"
        case .unregister: return "unregister"
        default: return "\(request)"
        }
    }
}
