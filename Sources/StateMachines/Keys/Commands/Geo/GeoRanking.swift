/// Puts the matches of a search in the order of their distances.
///
/// Several members may be at the same distance. Redis leaves them in the order in which it finds them, except if fewer
/// members are wanted than there are: it then sorts no more than needed, with the quicksort of Bentley and McIlroy
/// ("Engineering a Sort Function", 1993), which moves equal elements. Which of them a client gets depends on every step
/// of that algorithm, so this code takes the same steps.
struct GeoRanking {
    private struct Row {
        /// Negative if the farthest match comes first.
        var distance: Double
        /// The position in which the match was found.
        var index: Int
    }

    private var rows: [Row]
    private let wanted: Int
    private let depthMax: Int

    /// Returns the positions of the first `wanted` matches, in order.
    ///
    /// A client could choose distances that make the quicksort quadratic, so after `depthMax` levels of partitioning
    /// another algorithm sorts the rest.
    static func order(_ distances: [Double], isAscending: Bool, wanted: Int, depthMax: Int = 100) -> [Int] {
        var ranking = GeoRanking(
            rows: distances.enumerated().map { Row(distance: isAscending ? $1 : -$1, index: $0) },
            wanted: min(wanted, distances.count),
            depthMax: depthMax
        )
        if wanted >= distances.count {
            ranking.sortAll(distances.indices)
        } else {
            ranking.sort(distances.indices, depth: 0)
        }
        return ranking.rows.prefix(wanted).map(\.index)
    }

    private mutating func sortAll(_ part: Range<Int>) {
        rows[part].sort { $0.distance != $1.distance ? $0.distance < $1.distance : $0.index < $1.index }
    }

    private mutating func sort(_ whole: Range<Int>, depth: Int) {
        var (part, depth) = (whole, depth)
        while part.count >= 7 {
            if depth == depthMax { return sortAll(part) }
            depth += 1
            let (nearer, farther) = divide(part)
            if nearer.count > 1, nearer.lowerBound < wanted { sort(nearer, depth: depth) }
            guard farther.count > 1, farther.lowerBound < wanted else { return }
            part = farther
        }
        for end in part.dropFirst() {
            var place = end
            while place > part.lowerBound, rows[place - 1].distance > rows[place].distance {
                rows.swapAt(place - 1, place)
                place -= 1
            }
        }
    }

    /// Moves rows that are nearer than the pivot to the front, and farther ones to the end. Returns both parts.
    private mutating func divide(_ part: Range<Int>) -> (nearer: Range<Int>, farther: Range<Int>) {
        let (first, last) = (part.lowerBound, part.upperBound - 1)
        rows.swapAt(first, pivot(part))
        let distance = rows[first].distance
        // Until the end, rows at the same distance are gathered before `front` and after `back`.
        var (front, low) = (first + 1, first + 1)
        var (high, back) = (last, last)
        while true {
            while low <= high, rows[low].distance <= distance {
                if rows[low].distance == distance {
                    rows.swapAt(front, low)
                    front += 1
                }
                low += 1
            }
            while low <= high, rows[high].distance >= distance {
                if rows[high].distance == distance {
                    rows.swapAt(high, back)
                    back -= 1
                }
                high -= 1
            }
            if low > high { break }
            rows.swapAt(low, high)
            low += 1
            high -= 1
        }
        let (nearer, farther) = (low - front, back - high)
        exchange(first, with: low, count: min(front - first, nearer))
        exchange(low, with: part.upperBound, count: min(farther, last - back))
        return (first..<(first + nearer), (part.upperBound - farther)..<part.upperBound)
    }

    /// Swaps the rows from `start` on with those before `end`.
    private mutating func exchange(_ start: Int, with end: Int, count: Int) {
        for step in 0..<count { rows.swapAt(start + step, end - count + step) }
    }

    /// Chooses a pivot that is likely to be near the median.
    private func pivot(_ part: Range<Int>) -> Int {
        let (first, last) = (part.lowerBound, part.upperBound - 1)
        let middle = first + part.count / 2
        if part.count == 7 { return middle }
        if part.count <= 40 { return median(first, middle, last) }
        let step = part.count / 8
        return median(
            median(first, first + step, first + 2 * step),
            median(middle - step, middle, middle + step),
            median(last - 2 * step, last - step, last)
        )
    }

    private func median(_ a: Int, _ b: Int, _ c: Int) -> Int {
        let (x, y, z) = (rows[a].distance, rows[b].distance, rows[c].distance)
        if x < y { return y < z ? b : x < z ? c : a }
        return y > z ? b : x < z ? a : c
    }
}
