import Primitives

/// A hash as read-only commands see it: without expired fields, which the log may not have removed yet.
struct LiveHash {
    private let hash: HashValue
    /// 0 if no field is past its deadline.
    private let now: Int64
    /// The number of fields.
    let count: Int

    init(_ hash: HashValue, now: Int64) {
        self.hash = hash
        let due = hash.dueCount(now)
        self.now = due == 0 ? 0 : now
        count = hash.count - due
    }

    private func isLive(_ field: some ByteString) -> Bool {
        if now == 0 { return true }
        let deadline = hash.deadline(of: field)
        return deadline == 0 || deadline > now
    }

    subscript(_ field: some ByteString) -> [UInt8]? { isLive(field) ? hash[field] : nil }

    /// Calls `body` with the value of a field. Returns nil if there is no such field.
    func withValue<R>(of field: some ByteString, _ body: (BorrowedBytes) -> R) -> R? {
        isLive(field) ? hash.withValue(of: field, body) : nil
    }

    /// The deadline of a field, or 0.
    func deadline(of field: some ByteString) -> Int64 { hash.deadline(of: field) }

    func forEach(_ body: (_ field: BorrowedBytes, _ value: BorrowedBytes) -> Void) {
        hash.forEach { field, value in if now == 0 || isLive(field) { body(field, value) } }
    }

    /// See `HashValue.scan`.
    func scan(_ cursor: UInt64, _ wanted: Int64, _ body: (_ field: [UInt8], _ value: [UInt8]) -> Void) -> UInt64 {
        let wanted = Int(min(wanted, Int64(hash.count)))
        return hash.scan(cursor, wanted) { field, value in if isLive(field) { body(field, value) } }
    }

    // MARK: Random selection

    /// The pair at a position that `randomPosition` or `randomPositions` returned.
    subscript(_ place: Int) -> HashValue.Pair { hash[place] }

    private var places: [Int] { (0..<hash.count).filter { now == 0 || isLive(hash[$0].field) } }

    /// There must be a field.
    func randomPosition(_ random: inout Xoshiro256) -> Int {
        for _ in 0..<100 {
            let place = hash.randomPosition(&random)
            if now == 0 || isLive(hash[place].field) { return place }
        }
        // Nearly all fields are past their deadlines.
        let places = places
        return places[Int(random.below(UInt64(places.count)))]
    }

    /// Returns `amount` different positions. Each combination is equally likely. All positions are returned in their
    /// order.
    func randomPositions(_ amount: Int, _ random: inout Xoshiro256) -> [Int] {
        if amount == count { return places }
        var chosen: [Int] = []
        chosen.reserveCapacity(amount)
        // If some fields have expired, a single draw may cost as much as a full scan.
        if now != 0 || amount * 3 > count {
            // Takes the first positions of a shuffle.
            var places = places
            for index in 0..<amount {
                places.swapAt(index, index + Int(random.below(UInt64(places.count - index))))
                chosen.append(places[index])
            }
        } else {
            var known: Set<Int> = []
            while chosen.count < amount {
                let place = randomPosition(&random)
                if known.insert(place).inserted { chosen.append(place) }
            }
        }
        return chosen
    }
}
