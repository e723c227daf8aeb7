/// The number of messages that subscribers received, and of those that were lost, duplicated or reordered.
struct DeliveryCounts: Codable, Equatable, Sendable {
    var delivered: UInt64 = 0
    var lost: UInt64 = 0
    var duplicated: UInt64 = 0
    var reordered: UInt64 = 0

    static func += (a: inout DeliveryCounts, b: DeliveryCounts) {
        a.delivered += b.delivered
        a.lost += b.lost
        a.duplicated += b.duplicated
        a.reordered += b.reordered
    }

    static func sum(_ counts: [Self]) -> Self { counts.reduce(into: Self(), +=) }

    var isClean: Bool { lost == 0 && duplicated == 0 && reordered == 0 }
}

/// Checks what one subscriber receives from one publisher, which numbers its messages 1, 2, 3 …
///
/// If a number is skipped, it counts as missing. A missing number that arrives later was reordered, and one that never
/// arrives was lost. A number that has arrived before is a duplicate.
struct DeliveryCounter {
    private(set) var expected: UInt64
    private(set) var counts = DeliveryCounts()
    /// Ranges of skipped numbers that have not arrived yet, in ascending order.
    private var missing: [Range<UInt64>] = []

    init(first: UInt64 = 1) { expected = first }

    /// Counts the next number that has arrived.
    mutating func receive(_ number: UInt64) {
        if number == expected {
            expected &+= 1
            counts.delivered &+= 1
        } else {
            receiveOutOfOrder(number)
        }
    }

    private mutating func receiveOutOfOrder(_ number: UInt64) {
        if number > expected {
            missing.append(expected..<number)
            expected = number + 1
            counts.delivered += 1
            return
        }
        guard let index = missing.firstIndex(where: { $0.contains(number) }) else {
            counts.duplicated += 1
            return
        }
        counts.delivered += 1
        counts.reordered += 1
        let range = missing.remove(at: index)
        if number + 1 < range.upperBound { missing.insert(number + 1..<range.upperBound, at: index) }
        if range.lowerBound < number { missing.insert(range.lowerBound..<number, at: index) }
    }

    /// Returns the final counts, if all messages up to and including `last` should have arrived, except for those that
    /// the server refused.
    func total(through last: UInt64, except refused: [UInt64] = []) -> DeliveryCounts {
        var total = counts
        for range in missing { total.lost += UInt64(range.count) }
        if last >= expected { total.lost += last - expected + 1 }
        for number in refused where number >= expected || missing.contains(where: { $0.contains(number) }) {
            total.lost -= number <= last ? 1 : 0
        }
        return total
    }
}
