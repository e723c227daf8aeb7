import Primitives

/// A message that each node sends once a second, with its time and whether its disk has free space.
///
/// `sent` and `echo` are readings of monotonic clocks. Only the node that made a reading can compare it with others.
package struct NodePulse: Equatable, Sendable {
    package var sent: Instant
    /// The sender's wall clock.
    package var wall: Timestamp
    /// The value of `sent` in the last pulse that the sender has received from the receiver, and the time since then.
    /// Zero if there was none.
    package var echo: Instant
    package var held: Interval
    /// Whether the sender's disk has space for guaranteed messages.
    package var hasDiskSpace: Bool
    /// At most `high` below `FeatureLevel.memoryPressure`.
    package var memory: MemoryPressure
    /// Whether the sender's links to most other nodes are lossy.
    package var hasLossyLinks: Bool
    /// Whether the sender has been away, and waits for the cluster's newest records.
    package var isCatchingUp: Bool

    package init(
        sent: Instant,
        wall: Timestamp,
        echo: Instant = .zero,
        held: Interval = .zero,
        hasDiskSpace: Bool = true,
        memory: MemoryPressure = .normal,
        hasLossyLinks: Bool = false,
        isCatchingUp: Bool = false
    ) {
        self.sent = sent
        self.wall = wall
        self.echo = echo
        self.held = held
        self.hasDiskSpace = hasDiskSpace
        self.memory = memory
        self.hasLossyLinks = hasLossyLinks
        self.isCatchingUp = isCatchingUp
    }

    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(sent.nanoseconds)
        writer.writeVarint(wall)
        writer.writeVarint(echo.nanoseconds)
        writer.writeVarint(held.nanoseconds)
        let resources: UInt8 = (hasDiskSpace ? 1 : 0) | (memory == .normal ? 0 : 2 | (memory.rawValue - 1) << 4)
        writer.write(resources | (hasLossyLinks ? 4 : 0) | (isCatchingUp ? 8 : 0))
    }
}

extension PeerDecoder {
    mutating func nodePulse() throws(DecodeError) -> NodePulse {
        let sent = Instant(nanoseconds: try reader.readVarint())
        let wall = try reader.readVarint()
        let echo = Instant(nanoseconds: try reader.readVarint())
        let held = Interval(nanoseconds: try reader.readVarint())
        let flags = try reader.readByte()
        // Bit 1 says that there is pressure, and the high bits by how many stages it exceeds `high`.
        guard flags < 16 || flags & 2 != 0, let memory = MemoryPressure(rawValue: (flags >> 1 & 1) + (flags >> 4))
        else {
            throw .malformed("flags of a pulse")
        }
        return NodePulse(
            sent: sent,
            wall: wall,
            echo: echo,
            held: held,
            hasDiskSpace: flags & 1 != 0,
            memory: memory,
            hasLossyLinks: flags & 4 != 0,
            isCatchingUp: flags & 8 != 0
        )
    }
}
