import Primitives

/// The payload of DUMP and RESTORE: a value as in Redis's RDB files, the version of the format, and a CRC-64. Source:
/// rdb.h and cluster.c (createDumpPayload) of Redis 7.0; https://rdb.fnordig.de/file_format.html
package enum RedisDump {
    /// The RDB version of Redis 7.0.
    private static let writtenVersion: UInt16 = 10
    /// The RDB version of Redis 7.2, the last that Valkey shares.
    private static let sharedVersion: UInt16 = 11
    /// The RDB version of Redis 7.4, in which the fields of hashes can have deadlines. It can be read from feature
    /// level 2 on.
    private static let deadlinesVersion: UInt16 = 12

    /// The size of the version and the checksum after a value.
    package static let footer = 10

    private static let badData = CommandError.message("ERR Bad data format")

    /// Lists, sets, hashes and sorted sets are written in the plain formats, which every version of Redis reads, except
    /// for hashes with deadlines, which need Redis 7.4.
    static func encode(_ value: Value) -> [UInt8] {
        var writer = RDBWriter()
        writer.value(value)
        return sealed(writer.bytes, value.nextDeadline == 0 ? writtenVersion : deadlinesVersion)
    }

    /// Adds the version and the checksum.
    static func sealed(_ content: [UInt8], _ version: UInt16 = writtenVersion) -> [UInt8] {
        var payload = ByteWriter(content)
        seal(&payload, version)
        return payload.bytes
    }

    private static func seal(_ payload: inout ByteWriter, _ version: UInt16) {
        payload.write(version)
        payload.write(payload.bytes.withUnsafeBytes { CRC64.extend(0, $0) })
    }

    /// Creates a payload for RESTORE from a value as it is in a file of Redis.
    package static func payload(_ type: UInt8, _ content: ArraySlice<UInt8>) -> [UInt8] {
        var payload = ByteWriter(capacity: content.count + 1 + footer)
        payload.write(type)
        payload.writeRaw(content)
        let dialect: RDBDialect = type == RDBType.valkeyHash.rawValue ? .valkey : .redis
        let isNewer = RDBType(rawValue: type)?.level == FeatureLevel.rdbDialects
        seal(&payload, isNewer ? dialect.newestVersion : sharedVersion)
        return payload.bytes
    }

    /// Creates the payload of a hash from its fields and values, which alternate.
    package static func payload(ofHash pairs: [[UInt8]]) -> [UInt8] {
        var writer = RDBWriter()
        writer.length(pairs.count / 2)
        for word in pairs { writer.string(word) }
        return payload(RDBType.hash.rawValue, writer.bytes[...])
    }

    /// The RDB version in a payload's footer, or nil if it is too short to have one.
    package static func version(of payload: [UInt8]) -> UInt16? {
        guard payload.count >= footer else { return nil }
        return UInt16(payload[payload.count - footer]) | UInt16(payload[payload.count - footer + 1]) << 8
    }

    /// The feature level from which a payload's version is accepted, or nil if it has none.
    private static func versionLevel(of payload: [UInt8]) -> UInt16? {
        guard let version = version(of: payload) else { return nil }
        if version > RDBDialect.valkey.newestVersion { return FeatureLevel.anyRDBVersion }
        if version > RDBDialect(version: version).newestVersion { return FeatureLevel.redis810Commands }
        if version <= sharedVersion { return FeatureLevel.initial }
        return version == deadlinesVersion ? FeatureLevel.fieldExpiry : FeatureLevel.rdbDialects
    }

    static func isIntact(_ payload: [UInt8], level: UInt16) -> Bool {
        guard let needed = versionLevel(of: payload), needed <= level else { return false }
        var checksum: UInt64 = 0
        for byte in payload.suffix(8).reversed() { checksum = checksum << 8 | UInt64(byte) }
        return CRC64.checksum(payload.dropLast(8)) == checksum
    }

    static func decode(
        _ payload: [UInt8],
        _ configuration: KeyspaceConfiguration,
        seed: UInt64,
        level: UInt16
    ) throws(CommandError) -> Value {
        var reader = RDBReader(payload.dropLast(10), limit: Int(clamping: configuration.protoMaxBulkLength))
        reader.readsShortBackLengths = level >= FeatureLevel.anyRDBVersion
        guard let tag = reader.byte(), let dialect = version(of: payload).map(RDBDialect.init(version:)) else {
            throw badData
        }
        // Older replicas name the types that they do not know.
        guard let type = RDBType(rawValue: tag), dialect.uses(tag), type.level <= max(level, FeatureLevel.rdbDialects)
        else {
            guard level >= FeatureLevel.rdbDialects else { throw badData }
            let name = UnsupportedRDB.name(ofType: tag, payload.dropFirst().dropLast(footer))
            throw .message("ERR Bad data format: a \(name) is not supported")
        }
        guard type.level <= level, let value = reader.value(type, configuration, seed: seed) else { throw badData }
        return value
    }
}

extension RedisDump {
    /// The feature level that is needed to read a payload.
    static func level(of payload: [UInt8]) -> UInt16 {
        let type = payload.first.flatMap(RDBType.init)
        // Older replicas do not ask to wait for such a version. They take it for damage, and scripts see their error.
        let needed = versionLevel(of: payload).flatMap { $0 == FeatureLevel.anyRDBVersion ? nil : $0 }
        return max(type?.level ?? FeatureLevel.initial, needed ?? FeatureLevel.initial)
    }
}

/// The RDB types of values that can be read. `UnsupportedRDB` names the others.
enum RDBType: UInt8 {
    case string = 0
    case list = 1
    case set = 2
    /// Before Redis 4.
    case textSortedSet = 3
    case hash = 4
    case sortedSet = 5
    /// These four were written before Redis 7, and the first of them before Redis 3.2.
    case listZiplist = 10
    case sortedSetZiplist = 12
    case hashZiplist = 13
    case quicklistOfZiplists = 14
    case intset = 11
    case stream1 = 15
    case hashListpack = 16
    case sortedSetListpack = 17
    case quicklist = 18
    case stream2 = 19
    /// Since Redis 7.2.
    case setListpack = 20
    case stream3 = 21
    /// Hashes with deadlines, since Redis 7.4.
    case expiringHash = 24
    case expiringHashListpack = 25
    /// Hashes with deadlines, since Valkey 9.0.
    case valkeyHash = 22
    /// Since Redis 8.6 and 8.8.
    case stream4 = 26
    case stream5 = 27
    /// Hashes whose field names are stored apart from their values, since Redis 8.10.
    case templateHashListpack = 29
    case templateHash = 31

    var level: UInt16 {
        switch self {
        case .textSortedSet, .listZiplist, .sortedSetZiplist, .hashZiplist, .quicklistOfZiplists, .expiringHash,
            .expiringHashListpack:
            FeatureLevel.keyspaceV2
        case .valkeyHash, .stream4, .stream5: FeatureLevel.rdbDialects
        case .templateHashListpack, .templateHash: FeatureLevel.redis810Commands
        default: FeatureLevel.initial
        }
    }
}

/// Writes RDB's primitives.
struct RDBWriter {
    var bytes: [UInt8] = []

    mutating func length(_ count: Int) { length(UInt64(count)) }

    mutating func length(_ number: UInt64) {
        if number < 1 << 6 {
            bytes.append(UInt8(number))
        } else if number < 1 << 14 {
            bytes.append(0x40 | UInt8(number >> 8))
            bytes.append(UInt8(number & 0xff))
        } else {
            let isShort = number <= UInt64(UInt32.max)
            bytes.append(isShort ? 0x80 : 0x81)
            for shift in stride(from: UInt64(isShort ? 24 : 56), through: 0, by: -8) {
                bytes.append(UInt8(truncatingIfNeeded: number >> shift))
            }
        }
    }

    /// Small integers are written as integers.
    mutating func string(_ content: [UInt8]) { content.withUnsafeBufferPointer { string($0) } }

    mutating func string(_ content: BorrowedBytes) {
        let number = content.count <= 11 ? Decimal.integer(UnsafeRawBufferPointer(content)) : nil
        if let number, let small = Int32(exactly: number) {
            let size = Int8(exactly: small) != nil ? 1 : Int16(exactly: small) != nil ? 2 : 4
            bytes.append(size == 1 ? 0xc0 : size == 2 ? 0xc1 : 0xc2)
            littleEndian(UInt64(bitPattern: Int64(small)), size)
        } else {
            length(content.count)
            bytes += content
        }
    }

    mutating func value(_ value: Value, dialect: RDBDialect = .redis) {
        if let text = value.stringBytes {
            type(.string)
            string(text)
        } else if let list = ListValue.unwrap(value) {
            type(.list)
            length(list.count)
            list.forEach(0..<list.count) { element in
                string(element)
                return true
            }
        } else if let hash = HashValue.unwrap(value) {
            guard hash.nextDeadline == 0 else {
                type(dialect == .valkey ? .valkeyHash : .expiringHash)
                return dialect == .valkey ? valkeyHash(hash) : expiringHash(hash)
            }
            type(.hash)
            length(hash.count)
            hash.forEach { field, value in
                string(field)
                string(value)
            }
        } else if let set = SetValue.unwrap(value) {
            type(.set)
            length(set.count)
            set.forEach { string($0) }
        } else if let set = SortedSetValue.unwrap(value) {
            type(.sortedSet)
            length(set.count)
            set.forEach(0..<set.count) { score, member in
                string(member)
                littleEndian(score.bitPattern, 8)
            }
        } else if let content = StreamValue.unwrap(value) {
            type(.stream2)
            stream(content)
        } else {
            preconditionFailure("a dump in the middle of a command")
        }
    }

    mutating func littleEndian(_ value: UInt64, _ size: Int) {
        for step in 0..<size { bytes.append(UInt8(truncatingIfNeeded: value >> UInt64(8 * step))) }
    }

    private mutating func type(_ type: RDBType) { bytes.append(type.rawValue) }
}

/// Reads RDB's primitives from untrusted bytes. Returns nil instead of trapping, and reads nothing that is larger than
/// the limit.
package struct RDBReader {
    private let bytes: ArraySlice<UInt8>
    /// Moves instead of the slice, because every new slice would cost a retain.
    private var position: Int
    let limit: Int
    /// See `BackLength`. False only where a replica must read a listpack as earlier releases do.
    var readsShortBackLengths = true

    package init(_ bytes: ArraySlice<UInt8>, limit: Int) {
        self.bytes = bytes
        position = bytes.startIndex
        self.limit = limit
    }

    package var isAtEnd: Bool { position == bytes.endIndex }

    /// The number of bytes that are left.
    package var count: Int { bytes.endIndex - position }

    package mutating func byte() -> UInt8? {
        guard position < bytes.endIndex else { return nil }
        defer { position += 1 }
        return bytes[position]
    }

    /// Skips bytes, and returns where they begin.
    private mutating func pass(_ count: Int) -> Int? {
        guard count >= 0, count <= self.count else { return nil }
        defer { position += count }
        return position
    }

    package mutating func raw(_ count: Int) -> ArraySlice<UInt8>? { pass(count).map { bytes[$0..<position] } }

    /// Returns a copy of the next bytes.
    mutating func copy(_ count: Int) -> [UInt8]? {
        guard let start = pass(count) else { return nil }
        // An array that is made of a buffer needs no metadata from the runtime, unlike one that a closure fills.
        return bytes.withUnsafeBytes { raw in
            [UInt8](UnsafeRawBufferPointer(rebasing: raw[(start - bytes.startIndex)...].prefix(count)))
        }
    }

    package mutating func littleEndian(_ count: Int) -> UInt64? {
        guard let start = pass(count) else { return nil }
        var number: UInt64 = 0
        for place in stride(from: position - 1, through: start, by: -1) { number = number << 8 | UInt64(bytes[place]) }
        return number
    }

    private mutating func bigEndian(_ count: Int) -> UInt64? {
        littleEndian(count).map { $0.byteSwapped >> UInt64(64 - 8 * count) }
    }

    private enum Length {
        case plain(UInt64)
        case encoded(UInt8)
    }

    private mutating func prefix() -> Length? {
        guard let first = byte() else { return nil }
        switch first >> 6 {
        case 0: return .plain(UInt64(first))
        case 1: return byte().map { .plain(UInt64(first & 0x3f) << 8 | UInt64($0)) }
        case 3: return .encoded(first & 0x3f)
        default:
            guard first == 0x80 || first == 0x81 else { return nil }
            return bigEndian(first == 0x80 ? 4 : 8).map { .plain($0) }
        }
    }

    /// Reads a number that is encoded like a length.
    package mutating func number() -> UInt64? { if case .plain(let number)? = prefix() { number } else { nil } }

    /// Reads the number of elements that follow.
    package mutating func length() -> Int? { number().flatMap { Int(exactly: $0) } }

    package mutating func string() -> [UInt8]? {
        switch prefix() {
        case .plain(let count)?: return count <= UInt64(limit) ? copy(Int(count)) : nil
        case .encoded(0)?: return littleEndian(1).map { Decimal.bytes(of: Int64(Int8(truncatingIfNeeded: $0))) }
        case .encoded(1)?: return littleEndian(2).map { Decimal.bytes(of: Int64(Int16(truncatingIfNeeded: $0))) }
        case .encoded(2)?: return littleEndian(4).map { Decimal.bytes(of: Int64(Int32(truncatingIfNeeded: $0))) }
        case .encoded(3)?:
            guard let packed = length(), let count = length(), count <= limit, let content = raw(packed) else {
                return nil
            }
            return RDBReader.unpacked(content, count)
        default: return nil
        }
    }

    /// Decompresses LZF. A control byte below 32 is followed by that many bytes and one more. Other control bytes
    /// repeat earlier output. Source: http://oldhome.schmorp.de/marc/liblzf.html
    private static func unpacked(_ packed: ArraySlice<UInt8>, _ count: Int) -> [UInt8]? {
        // Three bytes become 264 at most.
        guard count <= packed.count * 88 else { return nil }
        var isComplete = false
        let text = packed.withUnsafeBytes { input in
            [UInt8](unsafeUninitializedCapacity: count) { output, filled in
                var position = 0
                while position < input.count {
                    let control = Int(input[position])
                    position += 1
                    if control < 32 {
                        let run = control + 1
                        guard run <= input.count - position, run <= count - filled else { return }
                        RDBReader.copy(
                            input.baseAddress! + position,
                            UnsafeMutableRawPointer(output.baseAddress!) + filled,
                            run,
                            capacity: min(input.count - position, count - filled)
                        )
                        position += run
                        filled += run
                    } else {
                        let isLong = control >> 5 == 7
                        guard input.count - position >= (isLong ? 2 : 1) else { return }
                        let run = (control >> 5) + 2 + (isLong ? Int(input[position]) : 0)
                        position += isLong ? 2 : 1
                        let distance = ((control & 31) << 8 | Int(input[position - 1])) + 1
                        guard distance <= filled, run <= count - filled else { return }
                        let target = UnsafeMutableRawPointer(output.baseAddress!) + filled
                        if distance < 8 {
                            for place in filled..<(filled + run) { output[place] = output[place - distance] }
                        } else {
                            RDBReader.copy(target - distance, target, run, capacity: count - filled)
                        }
                        filled += run
                    }
                }
                isComplete = filled == count
            }
        }
        return isComplete ? text : nil
    }

    /// Copies `count` bytes, eight at a time. It may write more than that, up to `capacity` bytes. The bytes may
    /// overlap by all but eight.
    @inline(__always)
    private static func copy(_ from: UnsafeRawPointer, _ to: UnsafeMutableRawPointer, _ count: Int, capacity: Int) {
        var done = 0
        while done < count, done + 8 <= capacity {
            to.storeBytes(
                of: from.loadUnaligned(fromByteOffset: done, as: UInt64.self),
                toByteOffset: done,
                as: UInt64.self
            )
            done += 8
        }
        while done < count {
            to.storeBytes(of: from.load(fromByteOffset: done, as: UInt8.self), toByteOffset: done, as: UInt8.self)
            done += 1
        }
    }

    // MARK: Values

    mutating func value(_ type: RDBType, _ configuration: KeyspaceConfiguration, seed: UInt64) -> Value? {
        switch type {
        case .string: string().map { Value(string: $0) }
        case .list: strings(perRow: 1).flatMap(RDBReader.list)
        case .quicklist: quicklist().flatMap(RDBReader.list)
        case .set: strings(perRow: 1).flatMap { RDBReader.set($0, configuration, seed) }
        case .intset: intset().flatMap { RDBReader.set($0, configuration, seed) }
        case .setListpack: listpack().flatMap { RDBReader.set($0, configuration, seed) }
        case .listZiplist: ziplist().flatMap(RDBReader.list)
        case .quicklistOfZiplists: ziplists().flatMap(RDBReader.list)
        case .hashZiplist: ziplist().flatMap { RDBReader.hash($0, configuration, seed) }
        case .sortedSetZiplist: ziplist().flatMap { RDBReader.sortedSet($0, seed) }
        case .textSortedSet: sortedSet(seed) { $0.textScore() }
        case .sortedSet: sortedSet(seed) { $0.littleEndian(8).map { Double(bitPattern: $0) } }
        case .sortedSetListpack: listpack().flatMap { RDBReader.sortedSet($0, seed) }
        case .stream1: stream(version: 1, configuration, seed: seed)
        case .stream2: stream(version: 2, configuration, seed: seed)
        case .stream3: stream(version: 3, configuration, seed: seed)
        case .stream4: stream(version: 4, configuration, seed: seed)
        case .stream5: stream(version: 5, configuration, seed: seed)
        case .hash: strings(perRow: 2).flatMap { RDBReader.hash($0, configuration, seed) }
        case .hashListpack: listpack().flatMap { RDBReader.hash($0, configuration, seed) }
        case .valkeyHash: valkeyHash(configuration, seed)
        case .templateHashListpack, .templateHash:
            templateHash(type.rawValue).flatMap { RDBReader.hash($0, configuration, seed) }
        case .expiringHash: expiringHash(configuration, seed)
        case .expiringHashListpack: expiringHashListpack(configuration, seed)
        }
    }

    /// Reads a count, and then that many rows of `width` strings.
    private mutating func strings(perRow width: Int) -> [[UInt8]]? {
        guard let rows = length(), case let (count, overflow) = rows.multipliedReportingOverflow(by: width), !overflow
        else { return nil }
        return strings(count)
    }

    mutating func strings(_ count: Int) -> [[UInt8]]? {
        var strings: [[UInt8]] = []
        for _ in 0..<count {
            guard let next = string() else { return nil }
            strings.append(next)
        }
        return strings
    }

    private static func list(_ elements: [[UInt8]]) -> Value? {
        elements.isEmpty ? nil : ListValue(elements).wrapped
    }

    private static func hash(_ pairs: [[UInt8]], _ configuration: KeyspaceConfiguration, _ seed: UInt64) -> Value? {
        guard pairs.count % 2 == 0 else { return nil }
        var hash = HashValue(seed: seed)
        for place in stride(from: 0, to: pairs.count, by: 2) {
            guard hash.set(pairs[place], pairs[place + 1], configuration) else { return nil }
        }
        return hash.isEmpty ? nil : hash.wrapped
    }

    private static func set(_ members: [[UInt8]], _ configuration: KeyspaceConfiguration, _ seed: UInt64) -> Value? {
        members.isEmpty
            ? nil : SetValue(members, seed: seed, integersMax: configuration.setMaxIntsetEntries)?.wrapped
    }

    /// Reads sorted integers: their width, their number, and the integers, all little-endian.
    package mutating func intset() -> [[UInt8]]? {
        guard let packed = string() else { return nil }
        var reader = RDBReader(packed[...], limit: limit)
        guard let width = reader.littleEndian(4), [2, 4, 8].contains(width), let count = reader.littleEndian(4),
            reader.count == Int(count) * Int(width)
        else { return nil }
        var members: [[UInt8]] = []
        while let bits = reader.littleEndian(Int(width)) {
            let shift = 64 - Int64(width) * 8
            members.append(Decimal.bytes(of: (Int64(bitPattern: bits) << shift) >> shift))
        }
        return members
    }

    private mutating func sortedSet(_ seed: UInt64, _ readScore: (inout RDBReader) -> Double?) -> Value? {
        // A row takes at least two bytes.
        guard let count = length(), count <= self.count / 2 else { return nil }
        var scores = KeyTable<Double>(seed: seed, expecting: count)
        for _ in 0..<count {
            guard let member = string(), let score = readScore(&self), !score.isNaN, scores.add(member, score) else {
                return nil
            }
        }
        return scores.isEmpty ? nil : SortedSetValue(scores).wrapped
    }

    private static func sortedSet(_ pairs: [[UInt8]], _ seed: UInt64) -> Value? {
        guard pairs.count % 2 == 0 else { return nil }
        var scores = KeyTable<Double>(seed: seed, expecting: pairs.count / 2)
        for place in stride(from: 0, to: pairs.count, by: 2) {
            guard let score = Decimal.double(pairs[place + 1]), scores.add(pairs[place], score) else { return nil }
        }
        return scores.isEmpty ? nil : SortedSetValue(scores).wrapped
    }

    /// Reads a quicklist. Each node is one large element or a listpack.
    private mutating func quicklist() -> [[UInt8]]? {
        guard let nodes = length() else { return nil }
        var elements: [[UInt8]] = []
        for _ in 0..<nodes {
            switch length() {
            case 1?:
                guard let element = string() else { return nil }
                elements.append(element)
            case 2?:
                guard let more = listpack() else { return nil }
                elements += more
            default: return nil
            }
        }
        return elements
    }

    /// Reads a string that contains a listpack, and returns its elements as text. Source:
    /// https://github.com/antirez/listpack/blob/master/listpack.md
    package mutating func listpack() -> [[UInt8]]? {
        guard let packed = string(), packed.count >= 7 else { return nil }
        var reader = RDBReader(packed[...], limit: limit)
        guard reader.littleEndian(4) == UInt64(packed.count), let count = reader.littleEndian(2) else { return nil }
        var elements: [[UInt8]] = []
        // An element takes at least two bytes.
        elements.reserveCapacity(min(Int(count), packed.count / 2))
        while let first = reader.byte(), first != 0xff {
            let before = reader.position
            guard let element = reader.listpackElement(first) else { return nil }
            elements.append(element)
            guard reader.passBackLength(of: reader.position - before + 1, mayBeShort: readsShortBackLengths) else {
                return nil
            }
        }
        return reader.isAtEnd ? elements : nil
    }

    /// Skips the `BackLength` of an element of `size` bytes. Where it has two forms, only the long one begins with 0.
    mutating func passBackLength(of size: Int, mayBeShort: Bool) -> Bool {
        guard let first = byte() else { return false }
        return pass(BackLength.width(of: size, isShort: mayBeShort && first != 0) - 1) != nil
    }

    mutating func listpackElement(_ first: UInt8) -> [UInt8]? {
        func number(_ bits: Int64, width: Int64) -> [UInt8] {
            Decimal.bytes(of: (bits << (64 - width)) >> (64 - width))
        }
        func wide(_ bytes: Int) -> [UInt8]? {
            littleEndian(bytes).map { number(Int64(bitPattern: $0), width: Int64(bytes) * 8) }
        }
        switch first {
        case 0..<0x80: return Decimal.bytes(of: Int64(first))
        case 0x80..<0xc0: return copy(Int(first & 0x3f))
        case 0xc0..<0xe0: return byte().map { number(Int64(first & 0x1f) << 8 | Int64($0), width: 13) }
        case 0xe0..<0xf0:
            guard let low = byte() else { return nil }
            return copy(Int(first & 0x0f) << 8 | Int(low))
        case 0xf0: return littleEndian(4).flatMap { copy(Int($0)) }
        case 0xf1: return wide(2)
        case 0xf2: return wide(3)
        case 0xf3: return wide(4)
        case 0xf4: return wide(8)
        default: return nil
        }
    }
}

/// The CRC-64 of Jones, reflected, as in Redis. Source: crc64.c of Redis.
package enum CRC64 {
    /// Sixteen tables of 256 entries, for slicing-by-16. Table *n* holds the checksum of each byte followed by *n*
    /// zeros.
    private static let tables: [UInt64] = {
        var all = (0..<256).map { byte -> UInt64 in
            var value = UInt64(byte)
            for _ in 0..<8 { value = value >> 1 ^ (value & 1 == 1 ? 0x95ac_9329_ac4b_c9b5 : 0) }
            return value
        }
        for place in 256..<4096 { all.append(all[Int(all[place - 256] & 0xff)] ^ all[place - 256] >> 8) }
        return all
    }()

    static func checksum(_ bytes: ArraySlice<UInt8>) -> UInt64 { bytes.withUnsafeBytes { extend(0, $0) } }

    /// Extends the checksum `value` with `bytes`.
    package static func extend(_ value: UInt64, _ bytes: UnsafeRawBufferPointer) -> UInt64 {
        var value = value
        var position = 0
        tables.withUnsafeBufferPointer { tables in
            /// Returns the checksum of eight bytes followed by `zeros` zero bytes.
            @inline(__always) func checksum(_ word: UInt64, zeros: Int) -> UInt64 {
                var sum: UInt64 = 0
                for step in 0..<8 { sum ^= tables[(zeros + 7 - step) * 256 + Int(word >> UInt64(8 * step) & 0xff)] }
                return sum
            }
            while position + 16 <= bytes.count {
                let first = bytes.loadUnaligned(fromByteOffset: position, as: UInt64.self)
                let second = bytes.loadUnaligned(fromByteOffset: position + 8, as: UInt64.self)
                value =
                    checksum(UInt64(littleEndian: first) ^ value, zeros: 8)
                    ^ checksum(UInt64(littleEndian: second), zeros: 0)
                position += 16
            }
            while position < bytes.count {
                value = tables[Int(UInt8(truncatingIfNeeded: value) ^ bytes[position])] ^ value >> 8
                position += 1
            }
        }
        return value
    }
}
