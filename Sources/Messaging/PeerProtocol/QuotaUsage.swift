import Primitives

/// How the sender's use of the cluster-wide quotas has changed. Without rows, it is a heartbeat.
package struct QuotaUsage: Equatable, Sendable {
    package struct Row: Equatable, Sendable {
        package var key: QuotaKey
        /// The sender's connections. For a rate: the nanoseconds that it takes to refill the tokens which the sender
        /// has used since its last report.
        package var amount: UInt64

        package init(_ key: QuotaKey, amount: UInt64) {
            self.key = key
            self.amount = amount
        }
    }

    /// The connections of earlier reports no longer count.
    package var startsOver: Bool
    package var rows: [Row]

    package init(startsOver: Bool = false, rows: [Row] = []) {
        self.startsOver = startsOver
        self.rows = rows
    }

    func encode(into writer: inout ByteWriter) {
        writer.write(UInt8(startsOver ? 1 : 0))
        writer.writeVarint(UInt64(rows.count))
        for row in rows {
            writer.write(row.key.kind.rawValue)
            writer.writeBytes(row.key.name)
            writer.writeVarint(row.amount)
        }
    }
}

extension PeerDecoder {
    mutating func quotaUsage() throws(DecodeError) -> QuotaUsage {
        var usage = QuotaUsage(startsOver: try flag("starts over"))
        for _ in 0..<(try elements(atLeast: 3, "quotas")) {
            guard let kind = QuotaKey.Kind(rawValue: try reader.readByte()) else { throw .malformed("kind of quota") }
            let key = QuotaKey(kind, try reader.readBytes(limit: QuotaKey.nameLimit, "name of a quota"))
            usage.rows.append(QuotaUsage.Row(key, amount: try reader.readVarint()))
        }
        return usage
    }
}
