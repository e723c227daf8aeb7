import DequeModule

/// Shares a limited number of connections, and of places in the queue for them, among callers.
///
/// Callers take turns, and get more only while they hold less than what is still free. A single caller can therefore
/// take half, and one with nothing in flight gets any free connection. The empty caller is not limited in this way.
struct FairQueue<Request: Equatable> {
    private struct Share {
        var inFlight = 0
        var waiting: Deque<Request> = []
    }

    private var freeConnections: Int
    private var freePlaces: Int
    private var shares: [[UInt8]: Share] = [:]
    /// The callers with waiting requests, in the order of their turns.
    private var turns: Deque<[UInt8]> = []

    init(connections: Int, places: Int) {
        freeConnections = connections
        freePlaces = places
    }

    var hasWaiting: Bool { !turns.isEmpty }

    /// Returns false if there is no place for the request.
    mutating func add(_ request: Request, of caller: [UInt8]) -> Bool {
        let waiting = shares[caller]?.waiting.count ?? 0
        guard (caller.isEmpty ? 0 : waiting) < freePlaces else { return false }
        if waiting == 0 { turns.append(caller) }
        shares[caller, default: Share()].waiting.append(request)
        freePlaces -= 1
        return true
    }

    /// Takes a request that may start now. It holds a connection until `finish`.
    mutating func next() -> Request? {
        // Only callers with a connection are skipped, so the search is short.
        guard freeConnections > 0,
            let turn = turns.firstIndex(where: { $0.isEmpty || shares[$0]?.inFlight ?? 0 < freeConnections })
        else { return nil }
        let caller = turns.remove(at: turn)
        let request = shares[caller]?.waiting.popFirst()
        shares[caller]?.inFlight += 1
        freeConnections -= 1
        freePlaces += 1
        if shares[caller]?.waiting.isEmpty == false { turns.append(caller) }
        return request
    }

    mutating func finish(of caller: [UInt8]) {
        shares[caller]?.inFlight -= 1
        freeConnections += 1
        forgetIfIdle(caller)
    }

    /// Returns false if the request is no longer waiting.
    mutating func withdraw(_ request: Request, of caller: [UInt8]) -> Bool {
        guard let index = shares[caller]?.waiting.firstIndex(of: request) else { return false }
        shares[caller]?.waiting.remove(at: index)
        freePlaces += 1
        if shares[caller]?.waiting.isEmpty == true, let turn = turns.firstIndex(of: caller) { turns.remove(at: turn) }
        forgetIfIdle(caller)
        return true
    }

    private mutating func forgetIfIdle(_ caller: [UInt8]) {
        if let share = shares[caller], share.inFlight == 0, share.waiting.isEmpty { shares[caller] = nil }
    }
}
