/// Encoded messages for one peer, in order. Its link takes them all at once.
@usableFromInline package struct FrameBatch: Sendable {
    /// What a link needs to know about a frame.
    @usableFromInline package struct Frame: Sendable {
        @usableFromInline package let size: Int
        @usableFromInline package let lane: PeerLane
        /// See `LinkMessage.appendGroup`.
        @usableFromInline package let appendGroup: GroupID?

        @inlinable init(size: Int, lane: PeerLane, appendGroup: GroupID?) {
            self.size = size
            self.lane = lane
            self.appendGroup = appendGroup
        }
    }

    package let receiver: NodeID
    package let frames: [Frame]
    package let bytes: [UInt8]
    /// What the sender has added to the link's count of waiting bytes. Whoever passes the batch on subtracts it.
    package let countedBytes: Int

    package var isLive: Bool { frames.allSatisfy { $0.lane == .live } }

    /// A copy that shares no storage with its writer, which can therefore use that storage again.
    package func detached() -> FrameBatch {
        FrameBatch(
            receiver: receiver,
            frames: frames.withUnsafeBufferPointer { Array($0) },
            bytes: bytes.withUnsafeBytes { Array($0) },
            countedBytes: countedBytes
        )
    }
}

extension FrameBatch {
    package init(_ messages: [some LinkMessage], for receiver: NodeID) {
        let writer = FrameWriter(for: receiver)
        for message in messages { writer.add(message, lane: message.lane()) }
        self = writer.batch
    }
}

/// Encodes one `FrameBatch` after another for a peer, in the same buffers.
@usableFromInline package final class FrameWriter {
    /// Larger buffers are not kept for the next batch.
    private static let keptBytes = 128 << 10

    package let receiver: NodeID
    /// See `FrameBatch.countedBytes`.
    package var countedBytes = 0
    // Not private, which would keep other modules from inlining `add`.
    @usableFromInline var frames: [FrameBatch.Frame] = []
    @usableFromInline var output = ByteWriter()

    package init(for receiver: NodeID) { self.receiver = receiver }

    package var isEmpty: Bool { frames.isEmpty }

    /// The frames since `removeAll`.
    package var batch: FrameBatch {
        FrameBatch(receiver: receiver, frames: frames, bytes: output.bytes, countedBytes: countedBytes)
    }

    /// Adds the complete `PeerFrame` that `encode` writes, and returns its size.
    @inlinable @inline(__always) @discardableResult
    package func add(lane: PeerLane, appendGroup: GroupID?, _ encode: (inout ByteWriter) -> Void) -> Int {
        let start = output.count
        encode(&output)
        let size = output.count - start
        frames.append(FrameBatch.Frame(size: size, lane: lane, appendGroup: appendGroup))
        return size
    }

    @discardableResult
    package func add(_ message: some LinkMessage, lane: PeerLane) -> Int {
        add(lane: lane, appendGroup: message.appendGroup) { message.encode(into: &$0) }
    }

    package func removeAll() {
        countedBytes = 0
        if output.count > FrameWriter.keptBytes {
            (frames, output.bytes) = ([], [])
        } else {
            frames.clear()
            output.removeAll()
        }
    }
}
