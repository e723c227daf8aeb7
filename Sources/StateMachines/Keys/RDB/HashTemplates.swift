import Primitives

/// The *templates* of an RDB file: lists of field names that its hashes share, since Redis 8.10. A hash then stores
/// only a template's ID and its own values. Source: redis/librdb, pull request 107.
package struct HashTemplates: Sendable {
    /// The RDB type of a hash that is stored as one listpack: the template's ID, then the values.
    package static let packedHash: UInt8 = 30
    /// The RDB type of a hash that is stored as the template's ID, followed by a string for each value.
    package static let plainHash: UInt8 = 32

    /// The field names, by template ID.
    private var fields: [UInt64: [[UInt8]]] = [:]

    package init() {}

    /// Reads a template's ID and field names, and remembers them. Returns false if they are damaged.
    package mutating func add(_ reader: inout RDBReader) -> Bool {
        guard let id = reader.number(), let names = reader.length().flatMap({ reader.strings($0) }) else {
            return false
        }
        fields[id] = names
        return true
    }

    package func fieldCount(of id: UInt64) -> Int? { fields[id]?.count }

    /// Reads a hash of the type `packedHash` or `plainHash`. Returns its fields and values, which alternate, or nil if
    /// it is damaged or its template is unknown.
    package func hash(_ type: UInt8, _ reader: inout RDBReader) -> [[UInt8]]? {
        if type == HashTemplates.plainHash {
            guard let names = reader.number().flatMap({ fields[$0] }) else { return nil }
            return reader.strings(names.count).flatMap { RDBReader.pairs(names, $0[...]) }
        }
        guard let words = reader.listpack(), let id = words.first.flatMap({ Decimal.unsigned($0) }) else { return nil }
        return fields[id].flatMap { RDBReader.pairs($0, words.dropFirst()) }
    }
}

extension RDBReader {
    /// Reads a hash that includes its own template, as in the payload of `DUMP`. Returns its fields and values, which
    /// alternate, or nil if it is damaged or `type` is another RDB type.
    ///
    /// The hash starts with a number, `form`, that says how the field names are stored: 0 for a listpack, and 1 for a
    /// count followed by strings. The values follow, as strings or as a listpack, depending on `type`. As in a
    /// `packedHash`, that listpack starts with a template's ID, which is not needed here.
    package mutating func templateHash(_ type: UInt8) -> [[UInt8]]? {
        let isPacked = type == RDBType.templateHashListpack.rawValue
        guard isPacked || type == RDBType.templateHash.rawValue, let form = number(), form <= 1,
            let names = form == 0 ? listpack() : length().flatMap({ strings($0) }),
            let values = isPacked ? listpack()?.dropFirst() : strings(names.count)?[...]
        else { return nil }
        return RDBReader.pairs(names, values)
    }

    fileprivate static func pairs(_ names: [[UInt8]], _ values: ArraySlice<[UInt8]>) -> [[UInt8]]? {
        !names.isEmpty && names.count == values.count ? zip(names, values).flatMap { [$0, $1] } : nil
    }
}
