import Primitives

/// The value of a key. Every case is a value type whose copies share their storage, so a snapshot is just a copy.
package enum Value: Sendable {
    case string([UInt8])
    /// A string that is a canonical 64-bit integer.
    case integer(Int64)
    /// A small list, hash, set or sorted set. `ContainerValue.unwrap` finds either form of its type.
    case packed(PackedBytes)
    // The large forms are in boxes, so that a value stays small.
    case list(Boxed<ListValue>)
    case hash(Boxed<HashValue>)
    case set(Boxed<SetValue>)
    case sortedSet(Boxed<SortedSetValue>)
    case stream(Boxed<StreamValue>)
    /// A command has taken the value out of the table, so that it can change it in place.
    case taken

    /// Creates a string. A canonical integer is stored as `integer`.
    package init(string bytes: some ByteString) {
        if let number = Decimal.integer(bytes) { self = .integer(number) } else { self = .string(bytes.owned) }
    }

    /// The bytes of a string; nil for other types.
    package var stringBytes: [UInt8]? {
        switch self {
        case .string(let bytes): bytes
        case .integer(let value): Decimal.bytes(of: value)
        default: nil
        }
    }

    /// The type that `TYPE` reports.
    package var typeName: String {
        switch self {
        case .string, .integer: "string"
        case .list: "list"
        case .hash: "hash"
        case .set: "set"
        case .sortedSet: "zset"
        case .stream: "stream"
        case .taken: "none"
        case .packed(let packed):
            switch packed.kind {
            case .list: "list"
            case .hash: "hash"
            case .integers, .words: "set"
            case .sortedSet: "zset"
            case .streamNode: preconditionFailure("a node is no value")
            }
        }
    }
}

/// A value in its own box. Copies share the box until one of them changes it. An `indirect case` would allocate a new
/// box for each change.
package struct Boxed<Content: Sendable>: @unchecked Sendable {
    // `@unchecked` is safe because a box only changes while there is no other reference to it.
    private final class Box {
        var content: Content
        init(_ content: Content) { self.content = content }
    }

    private var box: Box

    package init(_ content: Content) { box = Box(content) }

    package var content: Content {
        _read { yield box.content }
        _modify {
            if !isKnownUniquelyReferenced(&box) { box = Box(box.content) }
            yield &box.content
        }
    }
}

/// A type that holds several elements. Its first element creates it, and, except for streams, removing the last one
/// removes it.
package protocol ContainerValue: Sendable {
    /// Creates an empty container. `seed` is for its hash tables.
    init(seed: UInt64)
    var isEmpty: Bool { get }
    /// True if an empty container stays (streams).
    static var staysWhenEmpty: Bool { get }

    /// Returns nil if the bytes are those of another type.
    init?(_ packed: PackedBytes)
    /// The container's bytes, if it is packed.
    var packedBytes: PackedBytes? { get }
    /// Returns the box of this type's large form, or nil if `value` holds something else.
    static func box(in value: Value) -> Boxed<Self>?
    static func value(of box: Boxed<Self>) -> Value

    /// The estimated memory in bytes at feature levels 1 and 2, whose releases had an array for each element. Replicas
    /// evict by it, so it must never change. Cheap to compute.
    var byteEstimate: Int { get }
    /// The same from level 3 on, where it is close to what the container takes. It only depends on what `encode`
    /// writes.
    var footprint: Int { get }
    /// The earliest deadline of an element, or 0. Only the fields of hashes have deadlines.
    var nextDeadline: Int64 { get }
    /// Writes everything that the container's behaviour depends on.
    func encode(into writer: inout ByteWriter)
    /// Reads what `encode` wrote.
    init(from reader: inout ByteReader) throws(DecodeError)
}

extension ContainerValue {
    package static var staysWhenEmpty: Bool { false }
    package var nextDeadline: Int64 { 0 }

    /// Returns this type's value in `value`, or nil if `value` holds another type.
    @inline(__always)
    package static func unwrap(_ value: Value) -> Self? {
        if case .packed(let packed) = value { Self(packed) } else { box(in: value)?.content }
    }

    package var wrapped: Value { packedBytes.map { .packed($0) } ?? Self.value(of: Boxed(self)) }

    /// The same for a container that has a box already. One that has become small leaves it.
    static func wrap(_ box: Boxed<Self>) -> Value { box.content.packedBytes.map { .packed($0) } ?? value(of: box) }

    /// Changes this type's value in `value` in place. Returns nil if `value` holds another type.
    @inline(__always)
    package static func change<R>(
        _ value: inout Value,
        _ body: (inout Self) throws(CommandError) -> R
    ) throws(CommandError) -> R? {
        // Both forms leave `value` first: they only change in place while there is no other reference to them.
        if var held = box(in: value) {
            value = .taken
            defer { value = wrap(held) }
            return try body(&held.content)
        }
        guard var container = unwrap(value) else { return nil }
        value = .taken
        defer { value = container.wrapped }
        return try body(&container)
    }
}

extension Value {
    /// The encoding that `OBJECT ENCODING` reports.
    func encodingName(_ configuration: KeyspaceConfiguration, level: UInt16) -> String {
        if let list = ListValue.unwrap(self) { return list.encoding(configuration, level: level) }
        if let hash = HashValue.unwrap(self) { return hash.encoding }
        if let set = SetValue.unwrap(self) { return set.encodingName }
        if let set = SortedSetValue.unwrap(self) { return set.encodingName(configuration, level: level) }
        return switch self {
        case .integer: "int"
        // A number is only stored as a string after a change in place, for which Redis makes it raw.
        case .string(let bytes) where level >= FeatureLevel.redis8Commands && Decimal.integer(bytes) != nil: "raw"
        // Redis stores up to 44 bytes in one allocation with the object's header.
        case .string(let bytes): bytes.count <= 44 ? "embstr" : "raw"
        default: typeName
        }
    }

    private enum Tag: UInt8 {
        case integer = 1
        case string, list, hash, set, sortedSet, stream
        /// From feature level 3 on.
        case packedSortedSet
    }

    func encode(into writer: inout ByteWriter) {
        switch self {
        case .integer(let value):
            writer.write(Tag.integer.rawValue)
            writer.write(value)
        case .string(let bytes):
            writer.write(Tag.string.rawValue)
            writer.writeBytes(bytes)
        case .list(let held): encode(.list, held.content, into: &writer)
        case .hash(let held): encode(.hash, held.content, into: &writer)
        case .set(let held): encode(.set, held.content, into: &writer)
        case .sortedSet(let held): encode(.sortedSet, held.content, into: &writer)
        case .stream(let held): encode(.stream, held.content, into: &writer)
        case .packed(let packed):
            if let list = ListValue(packed) { encode(.list, list, into: &writer) }
            if let hash = HashValue(packed) { encode(.hash, hash, into: &writer) }
            if let set = SetValue(packed) { encode(.set, set, into: &writer) }
            if let set = SortedSetValue(packed) { encode(.packedSortedSet, set, into: &writer) }
        case .taken: preconditionFailure("a snapshot in the middle of a command")
        }
    }

    private func encode(_ tag: Tag, _ held: some ContainerValue, into writer: inout ByteWriter) {
        writer.write(tag.rawValue)
        held.encode(into: &writer)
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        let byte = try reader.readByte()
        switch Tag(rawValue: byte) {
        case .integer: self = .integer(Int64(bitPattern: try reader.read(UInt64.self)))
        case .string: self = .string(try reader.readBytes(limit: reader.remaining, "string"))
        case .list: self = try ListValue(from: &reader).wrapped
        case .hash: self = try HashValue(from: &reader).wrapped
        case .set: self = try SetValue(from: &reader).wrapped
        case .sortedSet: self = try SortedSetValue(from: &reader).wrapped
        case .packedSortedSet: self = try SortedSetValue(packedFrom: &reader).wrapped
        case .stream: self = try StreamValue(from: &reader).wrapped
        case nil: throw .unknown(field: "value", value: UInt64(byte))
        }
    }
}
