import Primitives
import RESP

extension Keyspace {
    /// Larger values are described without their content.
    private static let describedBytes = 64 << 10
    private static let partOverhead = 16

    /// `.describe key [key …]` is for rooms that mirror keys. It answers for as many keys as it can in about a megabyte
    /// of work, and does not count as a use of them.
    ///
    /// A key that is missing gets a null. Others get their type, their deadline or 0, their version and their content:
    /// a list of strings, in pairs for hashes and sorted sets, or a null if it is too large or a stream.
    func describe(_ call: Call, _ reply: inout RESPWriter) {
        let start = reply.count
        var (count, discarded) = (0, 0)
        while count + 1 < call.count, reply.count - start + discarded < 1 << 20 {
            count += 1
            guard let slot = slot(call.database, call[count]) else {
                reply.null()
                continue
            }
            let value = value(call.database, at: slot).live(at: now)
            let object = databases[call.database].objects[slot]
            reply.array(4)
            reply.bulk(value.typeName)
            reply.integer(object.expiresAt)
            reply.integer(Int64(truncatingIfNeeded: object.version))
            let parts = Keyspace.parts(of: value)
            let bytes = parts?.reduce(0) { $0 + $1.count + Keyspace.partOverhead } ?? 0
            guard let parts, bytes <= Keyspace.describedBytes else {
                discarded += bytes
                reply.null()
                continue
            }
            reply.array(parts.count)
            for part in parts { reply.bulk(part) }
        }
        reply.insertArray(count, at: start)
    }

    /// Returns nil without looking at the elements if there are too many of them.
    private static func parts(of value: Value) -> [[UInt8]]? {
        let most = describedBytes / partOverhead
        if let string = value.stringBytes { return [string] }
        if let list = ListValue.unwrap(value), list.count <= most { return list.elements }
        if let set = SetValue.unwrap(value), set.count <= most { return set.all }
        if let set = SortedSetValue.unwrap(value), set.count <= most / 2 {
            return set.all.flatMap { [$0.member, Array(Decimal.text(of: $0.score).utf8)] }
        }
        guard let hash = HashValue.unwrap(value), hash.count <= most / 2 else { return nil }
        var parts: [[UInt8]] = []
        hash.forEach { parts += [[UInt8]($0), [UInt8]($1)] }
        return parts
    }
}
