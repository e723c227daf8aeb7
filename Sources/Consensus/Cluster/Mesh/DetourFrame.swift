import Primitives

/// What two nodes say on their link to arrange a detour (`Route`). It is framed like a peer message, with a tag that no
/// peer message uses.
enum DetourFrame: Equatable {
    /// Does the receiver hear the node of this name?
    case question(String)
    /// It does, and the ticket opens a tunnel to that node.
    case offer(String, ticket: [UInt8])
    /// The sender is about to use the ticket.
    case acceptance

    /// Set in `Hello.features` by a node that understands these frames, tunnels and padded handshakes.
    static let feature: UInt64 = 1 << 11
    /// Set by a dialler whose connection runs through a tunnel.
    static let tunnelled: UInt64 = 1 << 12
    /// Set by a dialler that asks for a padded handshake.
    static let padded: UInt64 = 1 << 13
    static let tag: UInt8 = 255
    /// More than a jumbo frame holds.
    static let paddingBytes = 10_000

    /// Offers and acceptances are padded. If the first link was lost to a wrong MTU at one node, its other links then
    /// fail too, and the node leaves the balancer instead of serving some rooms only.
    func encode(into writer: inout ByteWriter) {
        var content = ByteWriter()
        content.write(DetourFrame.tag)
        switch self {
        case .question(let name):
            content.write(UInt8(1))
            content.writeString(name)
        case .offer(let name, let ticket):
            content.write(UInt8(2))
            content.writeString(name)
            content.writeRaw(ticket)
        case .acceptance: content.write(UInt8(3))
        }
        if case .question = self {} else { content.writeRaw([UInt8](repeating: 0, count: DetourFrame.paddingBytes)) }
        writer.write(UInt32(content.count))
        writer.writeRaw(content.bytes)
    }

    /// - Parameter content: the frame from its tag on.
    init(decoding content: UnsafeRawBufferPointer) throws(DecodeError) {
        var reader = ByteReader(content)
        _ = try reader.readByte()
        switch try reader.readByte() {
        case 1: self = .question(try reader.readString(limit: Hello.nameLimit, "node name"))
        case 2:
            let name = try reader.readString(limit: Hello.nameLimit, "node name")
            self = .offer(name, ticket: [UInt8](try reader.readRaw(count: Tunnels.ticketBytes)))
        case 3: self = .acceptance
        case let other: throw .unknown(field: "detour frame", value: UInt64(other))
        }
    }
}
