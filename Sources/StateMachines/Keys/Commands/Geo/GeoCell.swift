/// A location on Earth, in degrees.
struct GeoPosition: Equatable {
    var longitude: Double
    var latitude: Double

    static let longitudes = -180.0...180.0
    /// The latitude range of Web Mercator, which excludes the poles.
    static let latitudes = -85.05112878...85.05112878

    var isOnMap: Bool {
        GeoPosition.longitudes.contains(longitude) && GeoPosition.latitudes.contains(latitude)
    }
}

/// A cell of a map that is divided `step` times in both directions, each time in half.
///
/// Each member of a geo set is in one of the smallest cells, which are about half a metre wide. The cell's bits are the
/// member's score. They begin with the bits of every larger cell around it, so the members in a cell are a range of
/// scores.
///
/// Only additions, multiplications and divisions lead to a score, because all replicas must calculate the same.
struct GeoCell: Equatable {
    /// From west to east. At the eastern edge of the map, it is one above the last column.
    var column: UInt32
    /// From south to north.
    var row: UInt32
    let step: UInt64

    static let smallest: UInt64 = 26

    /// The position must be on the map.
    init(_ position: GeoPosition, step: UInt64, latitudes: ClosedRange<Double> = GeoPosition.latitudes) {
        func index(_ value: Double, _ range: ClosedRange<Double>) -> UInt32 {
            UInt32((value - range.lowerBound) / (range.upperBound - range.lowerBound) * Double(1 << step))
        }
        column = index(position.longitude, GeoPosition.longitudes)
        row = index(position.latitude, latitudes)
        self.step = step
    }

    /// The smallest cell with this score. ZADD may have stored any score, which is converted to an integer as in C.
    init(score: Double) {
        let whole = score.rounded(.towardZero)
        let bits = Int64(exactly: whole).map { UInt64(bitPattern: $0) } ?? UInt64(exactly: whole)
        let known = bits ?? (score < 0 ? 1 << 63 : 0)
        column = GeoCell.gathered(known >> 1)
        row = GeoCell.gathered(known)
        step = GeoCell.smallest
    }

    /// The bits of the column and the row, interleaved, with the column's first.
    var bits: UInt64 { GeoCell.spread(column) << 1 | GeoCell.spread(row) }

    /// The score of a member in this cell, which must be one of the smallest.
    var score: Double {
        assert(step == GeoCell.smallest, "larger cells have a range of scores")
        return Double(bits)
    }

    /// The scores of the members in this cell.
    var scores: Range<Double> {
        let shift = 2 * (GeoCell.smallest - step)
        return Double(bits << shift)..<Double((bits + 1) << shift)
    }

    /// Moves every bit to twice its position: first the upper half, then the upper half of each half, and so on.
    private static func spread(_ value: UInt32) -> UInt64 {
        var bits = UInt64(value)
        bits = (bits | bits << 16) & 0x0000_ffff_0000_ffff
        bits = (bits | bits << 8) & 0x00ff_00ff_00ff_00ff
        bits = (bits | bits << 4) & 0x0f0f_0f0f_0f0f_0f0f
        bits = (bits | bits << 2) & 0x3333_3333_3333_3333
        return (bits | bits << 1) & 0x5555_5555_5555_5555
    }

    /// Undoes `spread`, and ignores the bits between.
    private static func gathered(_ value: UInt64) -> UInt32 {
        var bits = value & 0x5555_5555_5555_5555
        bits = (bits | bits >> 1) & 0x3333_3333_3333_3333
        bits = (bits | bits >> 2) & 0x0f0f_0f0f_0f0f_0f0f
        bits = (bits | bits >> 4) & 0x00ff_00ff_00ff_00ff
        bits = (bits | bits >> 8) & 0x0000_ffff_0000_ffff
        return UInt32(truncatingIfNeeded: bits | bits >> 16)
    }

    // MARK: Location

    var longitudes: ClosedRange<Double> { range(column, GeoPosition.longitudes) }
    var latitudes: ClosedRange<Double> { range(row, GeoPosition.latitudes) }

    private func range(_ index: UInt32, _ whole: ClosedRange<Double>) -> ClosedRange<Double> {
        let size = whole.upperBound - whole.lowerBound
        let count = Double(1 << step)
        let start = whole.lowerBound + Double(index) / count * size
        return start...max(start, whole.lowerBound + Double(index &+ 1) / count * size)
    }

    var center: GeoPosition {
        func middle(_ range: ClosedRange<Double>, _ whole: ClosedRange<Double>) -> Double {
            min(max((range.lowerBound + range.upperBound) / 2, whole.lowerBound), whole.upperBound)
        }
        return GeoPosition(
            longitude: middle(longitudes, GeoPosition.longitudes),
            latitude: middle(latitudes, GeoPosition.latitudes)
        )
    }

    /// A neighbour. Beyond an edge of the map, it is at the opposite edge.
    func neighbor(east: Int, north: Int) -> GeoCell {
        func moved(_ index: UInt32, _ steps: Int) -> UInt32 {
            steps == 0 ? index : UInt32((Int(index) + steps) & (1 << Int(step) - 1))
        }
        var other = self
        other.column = moved(column, east)
        other.row = moved(row, north)
        return other
    }

    /// The standard 11-character geohash of the cell's center (GEOHASH). Its latitude range includes the poles.
    var geohash: [UInt8] {
        let bits = GeoCell(center, step: GeoCell.smallest, latitudes: -90...90).bits
        let alphabet = Array("0123456789bcdefghjkmnpqrstuvwxyz".utf8)
        // The last character would need three more bits than there are.
        return (1...10).map { alphabet[Int(bits >> UInt64(52 - 5 * $0) & 0x1f)] } + [alphabet[0]]
    }
}
