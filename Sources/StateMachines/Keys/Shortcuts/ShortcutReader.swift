import Primitives

/// The shortcuts for a run of entries, as a follower gets them from a `ShortcutRecorder`.
package struct ShortcutReader: Sendable {
    /// Borrowed from the reader.
    struct Shortcut {
        let steps: UnsafeRawBufferPointer
        /// Nil if they were left out.
        let replies: UnsafeRawBufferPointer?
    }

    private let bytes: [UInt8]
    private let first: LogIndex
    private var position: Int = 0
    /// How many shortcuts were taken.
    package private(set) var taken: Int = 0

    /// `first` is the first entry of the run.
    package init(_ bytes: [UInt8] = [], first: LogIndex = 0) { (self.bytes, self.first) = (bytes, first) }

    /// Returns the shortcut for a batch, if there is one. Batches must be asked for in their order.
    @inline(__always)
    mutating func take(at place: BatchPlace) throws(DecodeError) -> Shortcut? {
        position == bytes.count ? nil : try find(place)
    }

    private mutating func find(_ wanted: BatchPlace) throws(DecodeError) -> Shortcut? {
        // The bytes stay where they are for as long as the reader is alive.
        var reader = ByteReader(bytes.withUnsafeBytes { $0 })
        reader.position = position
        while !reader.isAtEnd {
            let place = BatchPlace(first &+ (try reader.readVarint()), try reader.readCount(limit: .max, "batch"))
            if wanted.precedes(place) { break }
            let (steps, replies) = (try reader.readBytesInPlace(), try reader.readBytesInPlace())
            position = reader.position
            guard place == wanted else { continue }
            taken += 1
            return Shortcut(steps: steps, replies: replies.isEmpty ? nil : replies)
        }
        return nil
    }
}
