import EventLoops
import NIOCore
import Primitives
import SWIM

/// A gossip connection for a single exchange. The dialler sends one frame, and the acceptor closes the connection, with
/// or without an answer before that.
///
/// A frame is a little-endian u32 length, followed by a packet of `GossipSeal`. Its content is not used before it was
/// decrypted, and the connection is closed as soon as the first bytes show that the sender is not a member.
///
/// Must only be used on the gossip's loop.
final class GossipStream: ByteStreamHandler {
    static let prefixBytes = 4

    let id: UInt64
    let stream: ByteStream
    /// The address that was dialled, or that the connection came from.
    let address: GossipAddress
    let isDialled: Bool
    /// The time at which the exchange must be complete.
    let deadline: Instant
    private let gossip: Gossip
    /// For a dialled connection: there was an answer. For an accepted one: its frame has arrived.
    private var hasFrame = false
    private var hasEnded = false

    init(
        _ gossip: Gossip,
        id: UInt64,
        _ stream: ByteStream,
        address: GossipAddress,
        isDialled: Bool,
        deadline: Instant
    ) {
        self.gossip = gossip
        self.id = id
        self.stream = stream
        self.address = address
        self.isDialled = isDialled
        self.deadline = deadline
    }

    /// Sends an encrypted frame immediately.
    func send(_ packet: [UInt8]) {
        var writer = ByteWriter(capacity: packet.count + GossipStream.prefixBytes)
        writer.write(UInt32(packet.count))
        writer.writeRaw(packet)
        gossip.countFrameOut(bytes: writer.count)
        stream.write(writer.bytes)
        stream.flush()
    }

    /// Closes the connection immediately.
    func drop() {
        guard !hasEnded else { return }
        end()
        stream.close()
    }

    private func end() {
        hasEnded = true
        gossip.ended(self, isAnswered: hasFrame)
    }

    // MARK: ByteStreamHandler

    func received(_ bytes: UnsafeMutableRawBufferPointer) -> Int {
        guard !hasEnded, !(hasFrame && !isDialled) else { return bytes.count }
        let frame = UnsafeRawBufferPointer(bytes)
        let headBytes = GossipStream.prefixBytes + GossipSeal.headBytes
        guard frame.count >= headBytes else {
            stream.bytesNeeded = headBytes
            return 0
        }
        let length = Int(UInt32(littleEndian: frame.loadUnaligned(as: UInt32.self)))
        do throws(GossipRefusal) {
            let isBounded = (GossipSeal.overhead...gossip.settings.maxFrame + GossipSeal.overhead).contains(length)
            guard isBounded else { throw .malformed }
            let size = length + GossipStream.prefixBytes
            // Do not wait for the rest of the frame if the sender is not a member.
            _ = try gossip.seal.key(of: UnsafeRawBufferPointer(rebasing: frame[GossipStream.prefixBytes...]))
            guard frame.count >= size else {
                stream.bytesNeeded = size
                return 0
            }
            gossip.countFrameIn(bytes: size)
            let packet = UnsafeRawBufferPointer(rebasing: frame[GossipStream.prefixBytes..<size])
            let message = try gossip.seal.open(packet, from: .stream)
            hasFrame = true
            gossip.deliver(message, from: self)
        } catch {
            gossip.refused(error, address: address, over: "stream")
            drop()
            return bytes.count
        }
        // There is one frame in each direction. The acceptor closes the connection when it is done.
        if !isDialled, !hasEnded { stream.finish() }
        return bytes.count
    }

    func writabilityChanged(_ isWritable: Bool) {}

    func closed(_ why: StreamCloseReason) {
        guard !hasEnded else { return }
        // The peer has closed the connection without an answer, but without an error: the message needed no answer.
        if isDialled, why == .peer { hasFrame = true }
        end()
    }
}
