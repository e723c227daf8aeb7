import Primitives
import RESP

/// Geospatial commands. Locations are members of a sorted set whose scores are cells of a map (see `GeoCell`). Source:
/// https://redis.io/docs/latest/commands/?group=geo
enum GeoCommands {
    static var commands: [Command] {
        [
            Command(
                "geoadd",
                group: .geo,
                since: "3.2.0",
                arity: -5,
                flags: [.write, .denyoom],
                keys: [.key([.rw, .update])],
                summary: "Adds members with their longitudes and latitudes, or moves them.",
                level: FeatureLevel.geo
            ) { (keys, call, reply) throws(CommandError) in try keys.geoadd(call, &reply) },
            Command(
                "geodist",
                group: .geo,
                since: "3.2.0",
                arity: -4,
                flags: [.readonly],
                keys: [.key([.ro, .access])],
                summary: "Returns the distance between two members.",
                level: FeatureLevel.geo
            ) { (keys, call, reply) throws(CommandError) in try keys.geodist(call, &reply) },
            Command(
                "geohash",
                group: .geo,
                since: "3.2.0",
                arity: -2,
                flags: [.readonly],
                keys: [.key([.ro, .access])],
                summary: "Returns the places of members as geohash strings.",
                level: FeatureLevel.geo
            ) { (keys, call, reply) throws(CommandError) in try keys.geohash(call, &reply) },
            Command(
                "geopos",
                group: .geo,
                since: "3.2.0",
                arity: -2,
                flags: [.readonly],
                keys: [.key([.ro, .access])],
                summary: "Returns the longitudes and latitudes of members.",
                level: FeatureLevel.geo
            ) { (keys, call, reply) throws(CommandError) in try keys.geopos(call, &reply) },
            Command(
                "georadius",
                group: .geo,
                since: "3.2.0",
                arity: -6,
                flags: [.write, .denyoom],
                keys: [
                    .key([.ro, .access]), .key([.ow, .update], after: "STORE", from: 6),
                    .key([.ow, .update], after: "STOREDIST", from: 6),
                ],
                adjustsKeys: GeoCommands.keepLastTarget,
                summary: "Returns or stores the members within a circle around a place.",
                level: FeatureLevel.geo
            ) { (keys, call, reply) throws(CommandError) in try keys.geosearch(call, .radius(mayStore: true), &reply) },
            Command(
                "georadius_ro",
                group: .geo,
                since: "3.2.10",
                arity: -6,
                flags: [.readonly],
                keys: [.key([.ro, .access])],
                summary: "Returns the members within a circle around a place.",
                level: FeatureLevel.geo
            ) { (keys, call, reply) throws(CommandError) in
                try keys.geosearch(call, .radius(mayStore: false), &reply)
            },
            Command(
                "georadiusbymember",
                group: .geo,
                since: "3.2.0",
                arity: -5,
                flags: [.write, .denyoom],
                keys: [
                    .key([.ro, .access]), .key([.ow, .update], after: "STORE", from: 5),
                    .key([.ow, .update], after: "STOREDIST", from: 5),
                ],
                adjustsKeys: GeoCommands.keepLastTarget,
                summary: "Returns or stores the members within a circle around a member.",
                level: FeatureLevel.geo
            ) { (keys, call, reply) throws(CommandError) in
                try keys.geosearch(call, .radiusByMember(mayStore: true), &reply)
            },
            Command(
                "georadiusbymember_ro",
                group: .geo,
                since: "3.2.10",
                arity: -5,
                flags: [.readonly],
                keys: [.key([.ro, .access])],
                summary: "Returns the members within a circle around a member.",
                level: FeatureLevel.geo
            ) { (keys, call, reply) throws(CommandError) in
                try keys.geosearch(call, .radiusByMember(mayStore: false), &reply)
            },
            Command(
                "geosearch",
                group: .geo,
                since: "6.2.0",
                arity: -7,
                flags: [.readonly],
                keys: [.key([.ro, .access])],
                summary: "Returns the members within a circle or a box.",
                level: FeatureLevel.geo
            ) { (keys, call, reply) throws(CommandError) in try keys.geosearch(call, .search, &reply) },
            Command(
                "geosearchstore",
                group: .geo,
                since: "6.2.0",
                arity: -8,
                flags: [.write, .denyoom],
                keys: [.key([.ow, .update]), .key([.ro, .access], at: 2)],
                summary: "Stores the members within a circle or a box in a key.",
                level: FeatureLevel.geo
            ) { (keys, call, reply) throws(CommandError) in try keys.geosearch(call, .searchStore, &reply) },
        ]
    }
}

extension Call {
    /// Returns a longitude and the latitude after it.
    func position(_ index: Int) throws(CommandError) -> GeoPosition {
        let position = GeoPosition(longitude: try double(index), latitude: try double(index + 1))
        guard position.isOnMap else {
            let texts = [position.longitude, position.latitude].map { Decimal.fixed($0, decimals: 6) }
            throw .message("ERR invalid longitude,latitude pair \(texts[0]),\(texts[1])")
        }
        return position
    }

    /// Returns a unit's length in metres.
    func geoUnit(_ index: Int) throws(CommandError) -> Double {
        if isWord(index, "m") { return 1 }
        if isWord(index, "km") { return 1000 }
        if isWord(index, "ft") { return 0.3048 }
        if isWord(index, "mi") { return 1609.34 }
        throw .message("ERR unsupported unit provided. please use M, KM, FT, MI")
    }
}

extension RESPWriter {
    /// Writes a longitude and a latitude.
    mutating func position(_ position: GeoPosition) {
        array(2)
        for degrees in [position.longitude, position.latitude] {
            var text = Decimal.fixed(degrees, decimals: 17)[...]
            while text.last == "0" { text.removeLast() }
            if text.last == "." { text.removeLast() }
            double(text: text == "-0" ? "0" : String(text))
        }
    }

    /// Writes a distance with four decimals. In RESP3, too, it is a bulk string.
    mutating func distance(_ distance: Double) {
        bulk(Decimal.fixed(Int64((distance * 10_000).rounded(.toNearestOrEven)), decimals: 4))
    }
}

extension Keyspace {
    /// GEOADD key [NX|XX] [CH] longitude latitude member […]: a ZADD with the scores of the cells.
    fileprivate mutating func geoadd(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        var first = 2
        var (onlyNew, onlyOld) = (false, false)
        while first < call.count {
            if call.isWord(first, "nx") {
                onlyNew = true
            } else if call.isWord(first, "xx") {
                onlyOld = true
            } else if !call.isWord(first, "ch") {
                break
            }
            first += 1
        }
        guard (call.count - first) % 3 == 0, !(onlyNew && onlyOld) else { throw .syntax }
        var adding = call.arguments.part(..<first).owned
        for index in stride(from: first, to: call.count, by: 3) {
            let cell = GeoCell(try call.position(index), step: GeoCell.smallest)
            adding += [Array(String(cell.bits).utf8), call[index + 2].owned]
        }
        try StoredCall(adding, database: call.database).lend { adding in
            Result { () throws(CommandError) in try zadd(adding, isIncrement: false, &reply) }
        }.get()
    }

    /// GEODIST key member member [unit]
    fileprivate mutating func geodist(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        guard call.count <= 5 else { throw .syntax }
        let unit = call.count == 5 ? try call.geoUnit(4) : 1
        guard let set = try lookUp(SortedSetValue.self, call.database, call[1]),
            let first = set.position(of: call[2]), let second = set.position(of: call[3])
        else { return reply.null() }
        reply.distance(GeoArea.distance(first, second) / unit)
    }

    fileprivate mutating func geohash(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let set = try lookUp(SortedSetValue.self, call.database, call[1])
        reply.array(call.count - 2)
        for member in call.arguments[2...] {
            if let score = set?.score(of: member) { reply.bulk(GeoCell(score: score).geohash) } else { reply.null() }
        }
    }

    fileprivate mutating func geopos(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let set = try lookUp(SortedSetValue.self, call.database, call[1])
        reply.array(call.count - 2)
        for member in call.arguments[2...] {
            if let position = set?.position(of: member) { reply.position(position) } else { reply.nullArray() }
        }
    }
}

extension SortedSetValue {
    /// The location that the member's score encodes.
    func position(of member: some ByteString) -> GeoPosition? { score(of: member).map { GeoCell(score: $0).center } }
}

extension GeoCommands {
    /// GEORADIUS stores at the last STORE or STOREDIST (db.c: georadiusGetKeys).
    static func keepLastTarget(_ arguments: [[UInt8]], _ found: inout [KeyPosition]) {
        var target: Int?
        var index = Call.equals(arguments[0], "georadius") ? 6 : 5
        while index + 1 < arguments.count {
            if Call.equals(arguments[index], "store") || Call.equals(arguments[index], "storedist") {
                index += 1
                target = index
            }
            index += 1
        }
        found.removeLast(found.count - 1)
        if let target { found.append(KeyPosition(index: target, flags: [.ow, .update])) }
    }
}
