import Primitives

/// Encodes what clients have stored in a keyspace, item by item, so that two keyspaces can be compared.
package enum KeyListing {
    /// Leaves out the keys that expire until `horizon`, or of which a field does.
    package static func forEachKey(
        of keyspace: Keyspace,
        outliving horizon: Timestamp,
        _ body: ((inout ByteWriter) -> Void) -> Void
    ) {
        for (number, database) in keyspace.databases.enumerated() {
            database.objects.forEach { slot, key, object in
                let value = database.objects.value(at: slot)
                let deadlines = [object.expiresAt, HashValue.unwrap(value)?.nextDeadline ?? 0]
                guard deadlines.allSatisfy({ $0 == 0 || $0 > horizon }) else { return true }
                body { writer in
                    writer.writeVarint(UInt64(number))
                    writer.writeBytes(key)
                    writer.writeVarint(UInt64(bitPattern: object.expiresAt))
                    value.encode(into: &writer)
                }
                return true
            }
        }
    }

    package static func functionSources(of keyspace: Keyspace) -> [[UInt8]] { keyspace.functions.all.map(\.source) }
}
