import DequeModule
import PeerProtocol
import Primitives
import Rooms

/// The histories that an owner has to read from its log, and who waits for them.
///
/// Requests for the same range share one read. On a slow disk, relays time out and retry. Separate reads would slow the
/// disk down further, and none of them would ever finish in time.
///
/// Nodes take turns, and each node's parts are read in the order of its requests. A relay can therefore tell from the
/// answers to its earlier requests that a later one is still advancing.
struct HistoryReads {
    /// Equal parts have the same messages.
    struct Part: Hashable {
        var room: RoomName
        var epoch: UInt64
        var from: UInt64
        var limit: Int
        /// No message from this offset on is in the answer. Nil for registrations, which can continue from any reply.
        var end: UInt64?
        /// It includes the messages that this consumer holds beyond retention. The hold may begin during the read.
        var consumer: [UInt8] = []
    }

    struct Request: Hashable {
        var node: NodeID
        var token: UInt64
    }

    struct Requester {
        /// The answer without its messages.
        var reply: FetchReply
        /// Nobody waits for longer: the relay has asked again, or has given up.
        var deadline: Instant
    }

    private var requesters: [Request: Requester] = [:]
    private var requests: [Part: [Request]] = [:]
    /// The parts that `takeNext` has not returned yet.
    private var queued: Set<Part> = []
    /// No queue is empty. A part is in the queue of each node that wants it.
    private var queues: Deque<(node: NodeID, parts: Deque<Part>)> = []

    var count: Int { requesters.count }
    var hasQueued: Bool { !queued.isEmpty }

    /// Returns true if the request is a repetition. It then keeps its place.
    mutating func renew(_ request: Request, until deadline: Instant) -> Bool {
        requesters[request]?.deadline = deadline
        return requesters[request] != nil
    }

    mutating func join(_ part: Part, _ request: Request, _ requester: Requester) {
        assert(requesters[request] == nil, "a request waits for one part")
        requesters[request] = requester
        if requests[part] == nil { queued.insert(part) }
        let isKnown = requests[part]?.last?.node == request.node
        requests[part, default: []].append(request)
        guard !isKnown, queued.contains(part) else { return }
        if let row = queues.firstIndex(where: { $0.node == request.node }) {
            queues[row].parts.append(part)
        } else {
            queues.append((request.node, [part]))
        }
    }

    /// The part to read next.
    mutating func takeNext() -> Part? {
        while var queue = queues.popFirst() {
            let part = queue.parts.removeFirst()
            if !queue.parts.isEmpty { queues.append(queue) }
            if queued.remove(part) != nil { return part }
        }
        return nil
    }

    func isAwaited(_ part: Part, at now: Instant) -> Bool {
        requests[part]?.reversed().contains { requesters[$0]?.deadline ?? now > now } ?? false
    }

    /// Ends the read, and returns those who still wait for it.
    mutating func finish(_ part: Part, at now: Instant) -> [(node: NodeID, reply: FetchReply)] {
        var waiting: [(node: NodeID, reply: FetchReply)] = []
        for request in requests.removeValue(forKey: part) ?? [] {
            guard let requester = requesters.removeValue(forKey: request), requester.deadline > now else { continue }
            waiting.append((request.node, requester.reply))
        }
        assert(requests.isEmpty == requesters.isEmpty, "only waiting readers count against the limit")
        return waiting
    }
}

extension FetchReply {
    /// The owner has searched for messages from `offset` up to `end`. Those that are missing from the reply have
    /// expired, and the head tells this to the reader.
    mutating func pass(_ offset: UInt64, upTo end: UInt64) {
        let first = publications.first?.offset ?? min(end, head.next)
        // `head.first` is raised only if messages are missing at the reader's own offset.
        if first > offset { head.first = max(head.first, first) }
    }
}
