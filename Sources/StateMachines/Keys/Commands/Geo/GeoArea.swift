/// A circle or a box on Earth, and the cells of the map that cover it.
///
/// Which members a search finds may be stored, so everything is calculated in the same way on all replicas (see
/// `Trigonometry`), and in Redis's order, because another one would round differently.
struct GeoArea {
    enum Shape {
        case circle(radius: Double)
        case box(width: Double, height: Double)
    }

    let center: GeoPosition
    /// In `unit`.
    let shape: Shape
    /// The length of the client's unit in metres.
    let unit: Double
    /// The cosine of the center's latitude.
    private let cosine: Double

    private static let earthRadius = 6_372_797.560856
    private static let radiansPerDegree = Double.pi / 180

    private static func radians(_ degrees: Double) -> Double { degrees * radiansPerDegree }

    init(center: GeoPosition, shape: Shape, unit: Double) {
        (self.center, self.shape, self.unit) = (center, shape, unit)
        cosine = Trigonometry.cos(GeoArea.radians(center.latitude))
    }

    // MARK: Distance

    /// The distance in metres (haversine formula).
    static func distance(_ a: GeoPosition, _ b: GeoPosition) -> Double {
        distance(a, cosine: Trigonometry.cos(radians(a.latitude)), b)
    }

    private static func distance(_ a: GeoPosition, cosine: Double, _ b: GeoPosition) -> Double {
        let byLongitude = Trigonometry.sin((radians(b.longitude) - radians(a.longitude)) / 2)
        if byLongitude == 0 { return distance(latitudes: a.latitude, b.latitude) }
        let (first, second) = (radians(a.latitude), radians(b.latitude))
        let byLatitude = Trigonometry.sin((second - first) / 2)
        let cosines = cosine * Trigonometry.cos(second)
        let square = byLatitude * byLatitude + cosines * byLongitude * byLongitude
        return 2 * earthRadius * Trigonometry.asin(square.squareRoot())
    }

    private static func distance(latitudes a: Double, _ b: Double) -> Double {
        earthRadius * (radians(b) - radians(a)).magnitude
    }

    /// Returns the distance of a position from the center in metres, or nil if it is outside of the area.
    func distance(to position: GeoPosition) -> Double? {
        switch shape {
        case .circle(let radius):
            if isSurelyFarther(position, than: radius * unit) { return nil }
            let distance = GeoArea.distance(center, cosine: cosine, position)
            return distance > radius * unit ? nil : distance
        case .box(let width, let height):
            let sameLatitude = GeoPosition(longitude: center.longitude, latitude: position.latitude)
            guard GeoArea.distance(latitudes: position.latitude, center.latitude) <= height * unit / 2,
                GeoArea.distance(position, sameLatitude) <= width * unit / 2
            else { return nil }
            return GeoArea.distance(center, cosine: cosine, position)
        }
    }

    /// A cheap lower bound of the haversine formula, which rules out most of the positions around a small circle. It
    /// uses sin x ≥ x - x³/6 and asin x ≥ x, and that a cosine changes by no more than its angle.
    private func isSurelyFarther(_ position: GeoPosition, than metres: Double) -> Bool {
        func sine(ofHalf angle: Double) -> Double { max(0, angle / 2 - angle * angle * angle / 48) }
        let north: Double = GeoArea.radians(position.latitude - center.latitude).magnitude
        let east: Double = GeoArea.radians(position.longitude - center.longitude).magnitude
        let (byLatitude, byLongitude): (Double, Double) = (sine(ofHalf: north), sine(ofHalf: east))
        let square: Double = byLatitude * byLatitude + cosine * max(0, cosine - north) * byLongitude * byLongitude
        // The margin is far above all rounding errors.
        return 2 * GeoArea.earthRadius * square.squareRoot() > metres * 1.000_001 + 0.001
    }

    // MARK: Cells

    /// The distance in metres from the center to the farthest point.
    private var reach: Double {
        switch shape {
        case .circle(let radius): radius * unit
        case .box(let width, let height): (width / 2 * (width / 2) + height / 2 * (height / 2)).squareRoot() * unit
        }
    }

    /// The cells that cover the area, in the order in which Redis searches them: the center's cell, and those of its
    /// neighbours that the area touches.
    var cells: [GeoCell] {
        var step = GeoArea.step(reach: reach, latitude: center.latitude)
        // With four cells for the whole map, all of them are searched.
        let limits = step > 1 ? self.limits : nil
        if let limits, !GeoArea.covers(GeoCell(center, step: step), limits) { step -= 1 }
        let cell = GeoCell(center, step: step)
        let (longitudes, latitudes) = (cell.longitudes, cell.latitudes)
        var cells = [cell]
        for (east, north) in [(0, 1), (0, -1), (1, 0), (-1, 0), (1, 1), (-1, 1), (1, -1), (-1, -1)] {
            if step > 1, let limits {
                if north < 0, latitudes.lowerBound < limits.south { continue }
                if north > 0, latitudes.upperBound > limits.north { continue }
                if east < 0, longitudes.lowerBound < limits.west { continue }
                if east > 0, longitudes.upperBound > limits.east { continue }
            }
            let neighbor = cell.neighbor(east: east, north: north)
            // On a small map, the neighbours on both sides are the same.
            if cells.count == 1 || neighbor != cells[cells.count - 1] { cells.append(neighbor) }
        }
        return cells
    }

    /// How many times the map is divided so that a cell and its neighbours are likely to cover the area.
    private static func step(reach: Double, latitude: Double) -> UInt64 {
        if reach == 0 { return GeoCell.smallest }
        let halfEquator = 20_037_726.37
        var step = -1
        var doubled = reach
        while doubled < halfEquator {
            doubled *= 2
            step += 1
        }
        // Cells are narrower near the poles.
        if latitude.magnitude > 66 { step -= 1 }
        if latitude.magnitude > 80 { step -= 1 }
        return UInt64(min(max(step, 1), Int(GeoCell.smallest)))
    }

    private struct Limits {
        var west: Double
        var east: Double
        var south: Double
        var north: Double
    }

    /// The outermost longitudes and latitudes. Only for areas of less than an eighth of Earth's circumference.
    private var limits: Limits {
        let (width, height) =
            switch shape {
            case .circle(let radius): (radius * unit, radius * unit)
            case .box(let width, let height): (width / 2 * unit, height / 2 * unit)
            }
        let byLatitude = height / GeoArea.earthRadius / GeoArea.radiansPerDegree
        // The same width is more degrees on the side that is nearer to a pole.
        let farthest = center.latitude < 0 ? center.latitude - byLatitude : center.latitude + byLatitude
        let circle = Trigonometry.cos(GeoArea.radians(farthest))
        let byLongitude = width / GeoArea.earthRadius / circle / GeoArea.radiansPerDegree
        return Limits(
            west: center.longitude - byLongitude,
            east: center.longitude + byLongitude,
            south: center.latitude - byLatitude,
            north: center.latitude + byLatitude
        )
    }

    /// Returns true if the cell and its neighbours reach as far as the area.
    private static func covers(_ cell: GeoCell, _ limits: Limits) -> Bool {
        cell.neighbor(east: 0, north: 1).latitudes.upperBound >= limits.north
            && cell.neighbor(east: 0, north: -1).latitudes.lowerBound <= limits.south
            && cell.neighbor(east: 1, north: 0).longitudes.upperBound >= limits.east
            && cell.neighbor(east: -1, north: 0).longitudes.lowerBound <= limits.west
    }
}
