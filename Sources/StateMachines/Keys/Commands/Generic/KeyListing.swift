import Primitives

/// Encodes what clients have stored in a keyspace, item by item, so that two keyspaces can be compared.
package enum KeyListing {
    /// Leaves out the keys and hash fields that expire by `horizon`.
    package static func forEachKey(
        of keyspace: Keyspace,
        outliving horizon: Timestamp,
        _ body: ((inout ByteWriter) -> Void) -> Void
    ) {
        for (number, database) in keyspace.databases.enumerated() {
            database.objects.forEach { slot, key, object in
                let value = database.objects.value(at: slot)
                let hash = HashValue.unwrap(value)
                guard object.expiresAt == 0 || object.expiresAt > horizon else { return true }
                if let hash, hash.isFullyExpired(at: Int64(clamping: horizon)) { return true }
                body { writer in
                    writer.writeVarint(UInt64(number))
                    writer.writeBytes(key)
                    writer.writeVarint(UInt64(bitPattern: object.expiresAt))
                    if let hash {
                        writer.write(checksum(of: hash, outliving: horizon))
                    } else {
                        value.encode(into: &writer)
                    }
                }
                return true
            }
        }
    }

    /// Does not depend on the order of the fields, which changes when some of them expire.
    private static func checksum(of hash: HashValue, outliving horizon: Timestamp) -> UInt64 {
        var sum: UInt64 = 0
        hash.forEach { field, value in
            let deadline = hash.deadline(of: [UInt8](field))
            guard deadline == 0 || deadline > horizon else { return }
            var writer = ByteWriter()
            writer.writeBytes(field)
            writer.writeBytes(value)
            writer.writeVarint(UInt64(bitPattern: deadline))
            sum &+= UInt64(CRC32C.checksum(writer.bytes))
        }
        return sum
    }

    package static func functionSources(of keyspace: Keyspace) -> [[UInt8]] { keyspace.functions.all.map(\.source) }
}
