/// The open connections of an edge. Slots are reused, and each use has a new generation, so that a timer of a closed
/// connection never fires for its successor.
final class ConnectionRegistry {
    /// Indexed by `ClientConnection.entry`. Free slots are nil.
    private(set) var slots: ContiguousArray<ClientConnection?> = []
    private var generations: ContiguousArray<UInt32> = []
    private var freeIndices: [UInt32] = []

    /// Nil if the connection has been removed.
    subscript(entry: TimerWheel.Entry) -> ClientConnection? {
        generations[Int(entry.index)] == entry.generation ? slots[Int(entry.index)] : nil
    }

    /// Allocates a slot, and stores the connection that `make` creates for it.
    func insert(_ make: (TimerWheel.Entry) -> ClientConnection) -> ClientConnection {
        let index: UInt32
        if let free = freeIndices.popLast() {
            index = free
        } else {
            index = UInt32(slots.count)
            slots.append(nil)
            generations.append(0)
        }
        generations[Int(index)] &+= 1
        assert(slots[Int(index)] == nil, "a free slot holds no connection")
        let connection = make(TimerWheel.Entry(index: index, generation: generations[Int(index)]))
        slots[Int(index)] = connection
        return connection
    }

    /// Returns false if the connection was already removed.
    func remove(_ connection: ClientConnection) -> Bool {
        let index = Int(connection.entry.index)
        guard slots[index] === connection else { return false }
        slots[index] = nil
        freeIndices.append(connection.entry.index)
        return true
    }
}
