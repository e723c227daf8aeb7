/// The open connections of an edge. Slots are reused. The timer of a closed connection does not disturb its successor,
/// which is only called when its own deadline is due.
final class ConnectionRegistry {
    /// Indexed by `ClientConnection.entry`. Free slots are nil.
    private(set) var slots: ContiguousArray<ClientConnection?> = []
    private var freeIndices: [UInt32] = []

    subscript(entry: TimerWheel.Entry) -> ClientConnection? { slots[Int(entry)] }

    /// The unanswered HTTP requests whose clients are known.
    var identifiedRequests: [HTTPRequest] { slots.compactMap { $0?.request }.filter { $0.client != nil } }

    /// Allocates a slot, and stores the connection that `make` creates for it.
    func insert(_ make: (TimerWheel.Entry) -> ClientConnection) -> ClientConnection {
        let index: UInt32
        if let free = freeIndices.popLast() {
            index = free
        } else {
            index = UInt32(slots.count)
            slots.append(nil)
        }
        assert(slots[Int(index)] == nil, "a free slot holds no connection")
        let connection = make(index)
        slots[Int(index)] = connection
        return connection
    }

    /// Returns false if the connection was already removed.
    func remove(_ connection: ClientConnection) -> Bool {
        let index = Int(connection.entry)
        guard slots[index] === connection else { return false }
        slots[index] = nil
        freeIndices.append(connection.entry)
        return true
    }
}
