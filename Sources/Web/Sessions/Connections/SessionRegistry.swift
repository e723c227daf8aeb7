import Hubs
import Primitives

/// Makes calls of the server API through a session at the broker.
protocol APICaller: AnyObject {
    var session: SessionID? { get }
    func take(_ reply: ServerCalls.Answer, to number: UInt64)
}

/// Maps the broker's session ids to the client sessions and HTTP connections that own them.
final class SessionRegistry {
    private let context: EdgeContext
    /// Indexed by the slot of the session at the broker.
    private var sessions: ContiguousArray<ClientSession?> = []
    /// By slot, the pages that have opened the sessions. A reload may stop allowing them.
    private var origins: [String?] = []
    /// Equal origins share their storage.
    private var commonOrigins: Set<String> = []
    /// HTTP connections and outboxes that call the server API, by the slot of their session at the broker.
    private var apiCallers: [QuickKey: any APICaller] = [:]

    init(context: EdgeContext) {
        self.context = context
    }

    // MARK: Client sessions

    /// Nil if the session is no longer open.
    subscript(id: SessionID) -> ClientSession? {
        guard Int(id.slot) < sessions.count, let found = sessions[Int(id.slot)], found.id == id else { return nil }
        return found
    }

    /// The slot must have held a session of this edge at some time.
    subscript(slot slot: UInt32) -> ClientSession? { sessions[Int(slot)] }

    /// The same for a slot that a client has named.
    func occupant(of slot: UInt32) -> ClientSession? { Int(slot) < sessions.count ? sessions[Int(slot)] : nil }

    /// All slots that may hold a session.
    var slots: Range<UInt32> { 0..<UInt32(sessions.count) }

    /// Returns the matching sessions in slot order.
    func all(where isChosen: (ClientSession) -> Bool) -> [ClientSession] {
        sessions.compactMap { $0.flatMap { isChosen($0) ? $0 : nil } }
    }

    func add(_ session: ClientSession) {
        while sessions.count <= Int(session.id.slot) { sessions.append(nil) }
        sessions[Int(session.id.slot)] = session
        context.metrics.activeSessions += 1
        context.metrics.sessionsTotal += 1
    }

    func remove(_ session: ClientSession) {
        context.metrics.activeSessions -= 1
        sessions[Int(session.id.slot)] = nil
        if Int(session.id.slot) < origins.count { origins[Int(session.id.slot)] = nil }
    }

    func note(origin: String, of id: SessionID) {
        while origins.count <= Int(id.slot) { origins.append(nil) }
        if commonOrigins.count > 256 { commonOrigins = [] }
        origins[Int(id.slot)] = commonOrigins.insert(origin).memberAfterInsert
    }

    func origin(of id: SessionID) -> String? { Int(id.slot) < origins.count ? origins[Int(id.slot)] : nil }

    // MARK: Callers of the server API

    func apiCaller(of id: SessionID) -> (any APICaller)? {
        guard let caller = apiCallers[QuickKey(UInt64(id.slot))], caller.session == id else { return nil }
        return caller
    }

    func openAPISession(for caller: any APICaller) -> SessionID? {
        guard let session = context.broker.openSession() else { return nil }
        apiCallers[QuickKey(UInt64(session.slot))] = caller
        return session
    }

    /// Leaves the session open at the broker, for an HTTP connection that is upgraded to a WebSocket.
    func detachAPICaller(from session: SessionID) { apiCallers[QuickKey(UInt64(session.slot))] = nil }

    func closeAPISession(_ session: SessionID) {
        detachAPICaller(from: session)
        context.broker.closeSession(session)
        context.noteBrokerCall()
    }
}
