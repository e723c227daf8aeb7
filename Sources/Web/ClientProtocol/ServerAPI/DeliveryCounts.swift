import Primitives

/// Delivery statistics of a room. A message counts once per subscriber.
package struct DeliveryCounts: Equatable, Sendable {
    package var delivered: UInt64 = 0
    package var acknowledged: UInt64 = 0
    /// Redelivered because they were not acknowledged.
    package var repeated: UInt64 = 0
    /// Acknowledged by the server on a consumer's behalf: dead letters, and messages that had expired.
    package var givenUp: UInt64 = 0

    package init() {}

    mutating func add(_ other: DeliveryCounts) {
        delivered &+= other.delivered
        acknowledged &+= other.acknowledged
        repeated &+= other.repeated
        givenUp &+= other.givenUp
    }

    func write(_ fields: inout MessageWriter, _ out: inout ByteWriter) {
        fields.number("delivered", 0, delivered, &out)
        fields.number("acknowledged", 0, acknowledged, &out)
        fields.number("repeated", 0, repeated, &out)
        fields.number("given_up", 0, givenUp, &out)
    }

    func encode(into writer: inout ByteWriter) {
        for number in [delivered, acknowledged, repeated, givenUp] { writer.writeVarint(number) }
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        (delivered, acknowledged) = (try reader.readVarint(), try reader.readVarint())
        (repeated, givenUp) = (try reader.readVarint(), try reader.readVarint())
    }
}
