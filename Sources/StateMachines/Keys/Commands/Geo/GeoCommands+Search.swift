import Primitives
import RESP

/// The commands that search, whose arguments differ.
enum GeoSearchForm {
    /// GEORADIUS key longitude latitude radius unit […]
    case radius(mayStore: Bool)
    /// GEORADIUSBYMEMBER key member radius unit […]
    case radiusByMember(mayStore: Bool)
    /// GEOSEARCH key FROMMEMBER member|FROMLONLAT longitude latitude BYRADIUS radius unit|BYBOX width height unit […]
    case search
    /// GEOSEARCHSTORE destination key […], with the arguments of GEOSEARCH
    case searchStore

    /// True if the options say where to search.
    fileprivate var isSearch: Bool {
        switch self {
        case .search, .searchStore: true
        case .radius, .radiusByMember: false
        }
    }

    /// The index of the first option.
    fileprivate var firstOption: Int {
        switch self {
        case .radius: 6
        case .radiusByMember: 5
        case .search: 2
        case .searchStore: 3
        }
    }
}

/// The arguments of a search.
private struct GeoSearch {
    enum Order {
        case ascending
        case descending
    }

    /// Nil if there is nothing to search in.
    private(set) var area: GeoArea?
    private(set) var order: Order?
    /// The maximum number of members to return.
    private(set) var count: Int64?
    /// Any members in the area will do, not only the nearest.
    private(set) var acceptsAny = false
    private(set) var (withDistance, withHash, withPosition) = (false, false, false)
    /// Where the result is stored.
    private(set) var target: [UInt8]?
    /// Stores distances instead of locations.
    private(set) var storesDistances = false

    private var center: GeoPosition?
    private var extent: (shape: GeoArea.Shape, unit: Double)?

    /// Members are looked up in `set`. If it is nil, arguments that only matter for a search are not checked, as in
    /// Redis.
    init(_ call: Call, _ form: GeoSearchForm, _ set: SortedSetValue?) throws(CommandError) {
        switch form {
        case .radius:
            center = try call.position(2)
            extent = try GeoSearch.circle(call, 4)
        case .radiusByMember:
            guard let set else { break }
            center = try GeoSearch.position(call, 2, set)
            extent = try GeoSearch.circle(call, 3)
        case .search: break
        case .searchStore: target = call[1].owned
        }
        var place = AreaOptions()
        var index = form.firstOption
        while index < call.count {
            if let used = try form.isSearch ? readAreaOption(call, index, set, &place) : readTarget(call, index, form) {
                index += used
            } else {
                index += try readOption(call, index, form)
            }
        }
        try check(call, form, place)
        if set != nil, let center, let extent {
            area = GeoArea(center: center, shape: extent.shape, unit: extent.unit)
        }
    }

    /// The options of GEOSEARCH that have been given.
    private struct AreaOptions {
        var (member, position, circle, box) = (false, false, false, false)
    }

    /// Reads an option that says where to search. Returns the number of arguments, or nil if it is another option.
    private mutating func readAreaOption(
        _ call: Call,
        _ index: Int,
        _ set: SortedSetValue?,
        _ place: inout AreaOptions
    ) throws(CommandError) -> Int? {
        let left = call.count - index - 1
        if call.isWord(index, "frommember"), left >= 1, !place.position {
            if let set { center = try GeoSearch.position(call, index + 1, set) }
            place.member = true
            return 2
        }
        if call.isWord(index, "fromlonlat"), left >= 2, !place.member {
            center = try call.position(index + 1)
            place.position = true
            return 3
        }
        if call.isWord(index, "byradius"), left >= 2, !place.box {
            extent = try GeoSearch.circle(call, index + 1)
            place.circle = true
            return 3
        }
        if call.isWord(index, "bybox"), left >= 3, !place.circle {
            extent = try GeoSearch.box(call, index + 1)
            place.box = true
            return 4
        }
        return nil
    }

    /// Reads STORE or STOREDIST with its key. The last one counts.
    private mutating func readTarget(_ call: Call, _ index: Int, _ form: GeoSearchForm) throws(CommandError) -> Int? {
        switch form {
        case .radius(mayStore: true), .radiusByMember(mayStore: true): break
        default: return nil
        }
        let isDistance = call.isWord(index, "storedist")
        guard isDistance || call.isWord(index, "store"), index + 1 < call.count else { return nil }
        target = call[index + 1].owned
        storesDistances = isDistance
        return 2
    }

    private mutating func readOption(_ call: Call, _ index: Int, _ form: GeoSearchForm) throws(CommandError) -> Int {
        switch true {
        case call.isWord(index, "withdist"): withDistance = true
        case call.isWord(index, "withhash"): withHash = true
        case call.isWord(index, "withcoord"): withPosition = true
        case call.isWord(index, "any"): acceptsAny = true
        case call.isWord(index, "asc"): order = .ascending
        case call.isWord(index, "desc"): order = .descending
        case call.isWord(index, "count") && index + 1 < call.count:
            let count = try call.integer(index + 1)
            guard count > 0 else { throw .message("ERR COUNT must be > 0") }
            self.count = count
            return 2
        case call.isWord(index, "storedist"):
            guard case .searchStore = form else { throw .syntax }
            storesDistances = true
        default: throw .syntax
        }
        return 1
    }

    private mutating func check(_ call: Call, _ form: GeoSearchForm, _ place: AreaOptions) throws(CommandError) {
        if target != nil, withDistance || withHash || withPosition {
            let what = form.isSearch ? "GEOSEARCHSTORE" : "STORE option in GEORADIUS"
            throw .message("ERR \(what) is not compatible with WITHDIST, WITHHASH and WITHCOORD options")
        }
        let name = String(decoding: call[0], as: UTF8.self)
        if form.isSearch, !place.member, !place.position {
            throw .message("ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for \(name)")
        }
        if form.isSearch, !place.circle, !place.box {
            throw .message("ERR exactly one of BYRADIUS and BYBOX can be specified for \(name)")
        }
        if acceptsAny, count == nil { throw .message("ERR the ANY argument requires COUNT argument") }
        // Without an order, the nearest members are the first ones.
        if count != nil, order == nil, !acceptsAny { order = .ascending }
    }

    private static func position(
        _ call: Call,
        _ index: Int,
        _ set: SortedSetValue
    ) throws(CommandError) -> GeoPosition {
        guard let position = set.position(of: call[index]) else {
            throw .message("ERR could not decode requested zset member")
        }
        return position
    }

    private static func length(_ call: Call, _ index: Int, _ name: String) throws(CommandError) -> Double {
        guard let length = Decimal.double(call[index]) else { throw .message("ERR need numeric \(name)") }
        return length
    }

    private static func circle(
        _ call: Call,
        _ index: Int
    ) throws(CommandError) -> (shape: GeoArea.Shape, unit: Double) {
        let radius = try length(call, index, "radius")
        if radius < 0 { throw .message("ERR radius cannot be negative") }
        return (.circle(radius: radius), try call.geoUnit(index + 1))
    }

    private static func box(_ call: Call, _ index: Int) throws(CommandError) -> (shape: GeoArea.Shape, unit: Double) {
        let (width, height) = (try length(call, index, "width"), try length(call, index + 1, "height"))
        if width < 0 || height < 0 { throw .message("ERR height or width cannot be negative") }
        return (.box(width: width, height: height), try call.geoUnit(index + 2))
    }
}

/// A member within the area of a search.
private struct GeoMatch {
    var score: Double
    /// Its name, among the names of all matches.
    var member: Range<Int>
    var position: GeoPosition
    /// In metres.
    var distance: Double
}

extension GeoArea {
    /// Returns the members within the area, in the order in which Redis finds them. Only looks at those whose scores
    /// are in the area's cells. Stops at `limit` matches.
    fileprivate func matches(in rows: SortedSetValue, limit: Int, names: inout [UInt8]) -> [GeoMatch] {
        struct Enough: Error {}
        var matches: [GeoMatch] = []
        for cell in cells {
            let scores = cell.scores
            let first = rows.rank { score, _ in score < scores.lowerBound }
            let end = rows.rank { score, _ in score < scores.upperBound }
            do throws(Enough) {
                try rows.forEach(first..<end) { (score, member) throws(Enough) in
                    let position = GeoCell(score: score).center
                    guard let distance = distance(to: position) else { return }
                    names.append(contentsOf: member)
                    let name = names.count - member.count..<names.count
                    matches.append(GeoMatch(score: score, member: name, position: position, distance: distance))
                    if matches.count >= limit { throw Enough() }
                }
            } catch {
                break
            }
        }
        return matches
    }
}

extension Keyspace {
    mutating func geosearch(
        _ call: Call,
        _ form: GeoSearchForm,
        _ reply: inout RESPWriter
    ) throws(CommandError) {
        var source = 1
        if case .searchStore = form { source = 2 }
        let set = try lookUp(SortedSetValue.self, call.database, call[source])
        let search = try GeoSearch(call, form, set)
        let limit = Int(search.count ?? .max)
        var (matches, names): ([GeoMatch], [UInt8]) = ([], [])
        if let set, let area = search.area {
            matches = area.matches(in: set, limit: search.acceptsAny ? limit : .max, names: &names)
        }
        let order =
            search.order.map {
                GeoRanking.order(matches.map(\.distance), isAscending: $0 == .ascending, wanted: limit)
            } ?? Array(matches.indices.prefix(limit))
        let unit = search.area?.unit ?? 1
        guard let target = search.target else {
            reply.array(order.count)
            for index in order { write(matches[index], names, search, unit, &reply) }
            return
        }
        var scores = KeyTable<Double>(seed: containerSeed)
        for index in order {
            let match = matches[index]
            scores.insert(Array(names[match.member]), search.storesDistances ? match.distance / unit : match.score)
        }
        let event = form.isSearch ? "geosearchstore" : "georadiusstore"
        storeResult(call, target, SortedSetValue(scores), .sortedSet, event)
        reply.integer(order.count)
    }

    private func write(
        _ match: GeoMatch,
        _ names: [UInt8],
        _ search: GeoSearch,
        _ unit: Double,
        _ reply: inout RESPWriter
    ) {
        let more = [search.withDistance, search.withHash, search.withPosition].count(where: { $0 })
        if more > 0 { reply.array(more + 1) }
        reply.bulk(names[match.member])
        if search.withDistance { reply.distance(match.distance / unit) }
        if search.withHash { reply.integer(Int64(match.score)) }
        if search.withPosition { reply.position(match.position) }
    }
}
