import Primitives

/// A consumer group: how far it has read, and what its consumers have not acknowledged.
struct StreamGroup: Sendable {
    /// A delivery that is not acknowledged yet.
    struct Delivery: Sendable {
        /// The consumer that has the entry: an index in `consumers`.
        var consumer: Int
        /// The time of the last delivery, in milliseconds since 1970.
        var time: Int64
        /// The number of deliveries.
        var count: Int64

        /// Counts another delivery. The greatest count stays, because Redis marks failed entries with it.
        static func count(after count: Int64, level: UInt16) -> Int64 {
            count == .max && level >= FeatureLevel.redis8Commands ? count : count &+ 1
        }
    }

    struct Consumer: Sendable {
        let name: [UInt8]
        /// When the consumer last tried to get entries, and when it last got some (-1: never), in milliseconds since
        /// 1970.
        var seenTime: Int64
        var activeTime: Int64 = -1
        /// The IDs of the consumer's pending entries. Their deliveries are in the group's `pending`.
        var pending = PendingTable<Mine>()
    }

    /// A consumer's row is empty, because the group's row has the content.
    struct Mine: Sendable {}

    let name: [UInt8]
    /// The last entry that was delivered to any consumer.
    var lastID: StreamID
    /// The number of entries up to `lastID`, counted from the first one that was ever added; nil: not known.
    var entriesRead: Int64?
    private(set) var pending = PendingTable<Delivery>()
    /// The index of a consumer does not change. The index of a removed consumer is reused.
    private(set) var consumers: [Consumer?] = []
    private var free: [Int] = []
    /// The indices of the consumers, sorted by name.
    private(set) var order: [Int] = []

    init(name: [UInt8], lastID: StreamID, entriesRead: Int64?) {
        self.name = name
        self.lastID = lastID
        self.entriesRead = entriesRead
    }

    // MARK: Consumers

    func consumer(at place: Int) -> Consumer {
        guard let consumer = consumers[place] else { preconditionFailure("a delivery to a consumer that is gone") }
        return consumer
    }

    func find(consumer name: some ByteString) -> Int? {
        let index = orderIndex(name)
        guard index < order.count, consumer(at: order[index]).name.equals(name) else { return nil }
        return order[index]
    }

    private func orderIndex(_ name: some ByteString) -> Int {
        var low = 0
        var high = order.count
        while low < high {
            let middle = (low + high) / 2
            let isBefore = consumer(at: order[middle]).name.lexicographicallyPrecedes(name)
            if isBefore { low = middle + 1 } else { high = middle }
        }
        return low
    }

    /// Adds a consumer that does not exist yet.
    mutating func add(_ consumer: Consumer) -> Int {
        let place = free.popLast() ?? consumers.count
        if place == consumers.count { consumers.append(nil) }
        order.insert(place, at: orderIndex(consumer.name))
        consumers[place] = consumer
        return place
    }

    mutating func noteSeen(_ place: Int, _ now: Int64) { consumers[place]?.seenTime = now }
    mutating func noteActive(_ place: Int, _ now: Int64) { consumers[place]?.activeTime = now }

    /// Removes a consumer and its pending entries, and returns how many there were.
    mutating func remove(consumer name: some ByteString) -> Int {
        guard let place = find(consumer: name) else { return 0 }
        let mine = consumer(at: place).pending
        mine.forEach { element in
            pending.remove(element.id)
            return true
        }
        order.remove(at: orderIndex(name))
        consumers[place] = nil
        free.append(place)
        return mine.count
    }

    // MARK: Deliveries

    /// Assigns an entry to a consumer, whoever had it before.
    mutating func assign(_ id: StreamID, _ delivery: Delivery) {
        if !pending.insert(id, delivery), let place = pending.find(id) {
            let former = pending[row: place].consumer
            pending[row: place] = delivery
            if former == delivery.consumer { return }
            consumers[former]?.pending.remove(id)
        }
        consumers[delivery.consumer]?.pending.insert(id, Mine())
    }

    /// Sets the time and the count of a delivery. The consumer stays the same.
    mutating func setDelivery(_ place: PendingTable<Delivery>.Place, time: Int64, count: Int64) {
        pending[row: place].time = time
        pending[row: place].count = count
    }

    /// Removes a pending entry. Returns false if it was not pending.
    @discardableResult
    mutating func acknowledge(_ id: StreamID) -> Bool {
        guard let delivery = pending.remove(id) else { return false }
        consumers[delivery.consumer]?.pending.remove(id)
        return true
    }

    /// The estimated memory in bytes.
    var byteEstimate: Int {
        // A delivery takes 40 bytes here and 16 bytes at its consumer. A consumer has several arrays.
        160 + name.count + pending.count * 60 + order.count * 200
    }
}
