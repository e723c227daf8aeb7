/// The frame types of RFC 6455, section 5.2. The other ten values are reserved and refused.
package enum Opcode: UInt8, Sendable {
    case continuation = 0x0
    case text = 0x1
    case binary = 0x2
    case close = 0x8
    case ping = 0x9
    case pong = 0xA

    /// Control frames have at most 125 bytes, are never fragmented, and may be sent between the fragments of a message.
    @inlinable package var isControl: Bool { rawValue & 0x8 != 0 }
}
