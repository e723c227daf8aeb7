/// Complete `PeerFrame`s that have arrived together. They are only valid as long as the memory that they were found in.
@usableFromInline package struct FrameRun {
    @usableFromInline let bytes: UnsafeRawBufferPointer
    /// The bytes and the number of the frames that were taken so far.
    @usableFromInline package internal(set) var takenBytes = 0
    @usableFromInline package internal(set) var takenFrames = 0

    /// The frames at the start of `input`, before the first that is incomplete, is invalid or has a tag that `ends`.
    @inlinable @inline(__always)
    package init(in input: UnsafeRawBufferPointer, limit: Int, ends: (_ tag: UInt8) -> Bool = { _ in false }) {
        var rest = input
        while let size = try? PeerFrame.size(at: rest, limit: limit), size <= rest.count,
            !ends(rest[PeerFrame.prefixBytes])
        {
            rest = UnsafeRawBufferPointer(rebasing: rest[size...])
        }
        bytes = UnsafeRawBufferPointer(start: input.baseAddress, count: input.count - rest.count)
    }

    @inlinable @inline(__always) package var isEmpty: Bool { takenBytes == bytes.count }

    /// The content of the next frame: its tag and its fields.
    @inlinable @inline(__always) package var first: UnsafeRawBufferPointer? {
        guard !isEmpty, let start = bytes.baseAddress?.advanced(by: takenBytes) else { return nil }
        let length = Int(UInt32(littleEndian: start.loadUnaligned(as: UInt32.self)))
        return UnsafeRawBufferPointer(start: start + PeerFrame.prefixBytes, count: length)
    }

    /// Takes `first`.
    @inlinable @inline(__always) @discardableResult
    package mutating func next() -> UnsafeRawBufferPointer? {
        guard let content = first else { return nil }
        takenBytes &+= PeerFrame.prefixBytes &+ content.count
        takenFrames &+= 1
        return content
    }
}
