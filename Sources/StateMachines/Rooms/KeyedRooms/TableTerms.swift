import Primitives

/// The conditions and limits under which a keyed publish changes its room's table. They include the settings of the
/// publisher's namespace, so that replicas agree whatever their own configuration files say. Since feature level 3.
package struct TableTerms: Equatable, Sendable {
    /// The longest key in bytes.
    package static let keyBytesMax = 1024

    package enum Condition: Equatable, Sendable {
        case absent([UInt8])
        case present([UInt8])
        /// The key's current publication has this offset, even if it has expired.
        case unchanged([UInt8], offset: UInt64)
        case noKeyBegins(with: [UInt8])
        /// The room has this epoch. Since `FeatureLevel.epochConditions`.
        case epoch(UInt64)
    }

    /// Unless all of them hold, nothing is published.
    package var conditions: [Condition]
    /// Milliseconds after which the key is removed, or 0 for never.
    package var timeToLive: UInt64
    /// The maximum number of keys in the room, or 0 for no limit.
    package var keysMax: Int

    package init(_ conditions: [Condition] = [], timeToLive: UInt64 = 0, keysMax: Int = 0) {
        self.conditions = conditions
        self.timeToLive = timeToLive
        self.keysMax = keysMax
    }

    package var dependsOnEpoch: Bool { conditions.contains { if case .epoch = $0 { true } else { false } } }

    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(timeToLive)
        writer.writeVarint(UInt64(keysMax))
        writer.writeVarint(UInt64(conditions.count))
        func write(_ tag: UInt8, _ key: [UInt8]) {
            writer.write(tag)
            writer.writeBytes(key)
        }
        for condition in conditions {
            switch condition {
            case .absent(let key): write(0, key)
            case .present(let key): write(1, key)
            case .unchanged(let key, let offset):
                write(2, key)
                writer.writeVarint(offset)
            case .noKeyBegins(let prefix): write(3, prefix)
            case .epoch(let epoch):
                write(4, [])
                writer.writeVarint(epoch)
            }
        }
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        self.init(timeToLive: try reader.readVarint(), keysMax: try reader.readCount(limit: 1 << 40, "keys"))
        for _ in 0..<(try reader.readCount(limit: 16, "conditions")) {
            let tag = try reader.readByte()
            let key = try reader.readBytes(limit: reader.remaining, "key")
            switch tag {
            case 0: conditions.append(.absent(key))
            case 1: conditions.append(.present(key))
            case 2: conditions.append(.unchanged(key, offset: try reader.readVarint()))
            case 3: conditions.append(.noKeyBegins(with: key))
            case 4: conditions.append(.epoch(try reader.readVarint()))
            default: throw .unknown(field: "condition", value: UInt64(tag))
            }
        }
    }
}

extension PublishCommand {
    /// Sets or removes the row with the message's key.
    package init(_ room: RoomName, _ message: MessageBody, _ terms: TableTerms = TableTerms()) {
        assert(message.key != nil, "a row needs a key")
        self.init(room: room, body: message.encoded()[...], terms: terms)
    }
}
