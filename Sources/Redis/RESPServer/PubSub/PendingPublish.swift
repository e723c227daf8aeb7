import Primitives
import Rooms

/// A publish in flight, for the metrics and SLOWLOG.
struct PendingPublish {
    var row: Int
    var started = Instant.zero
    var name = CommandSpelling()
    /// Shares its bytes with the broker. Nil if the publish was refused.
    var message: PlainMessage?
}

/// A command's name of up to eight letters, in the case in which a client wrote it.
struct CommandSpelling {
    private var word: UInt64 = 0

    init() {}

    init(_ name: UnsafeRawBufferPointer) {
        withUnsafeMutableBytes(of: &word) { $0.copyMemory(from: UnsafeRawBufferPointer(rebasing: name.prefix(8))) }
    }

    var bytes: [UInt8] { withUnsafeBytes(of: word) { Array($0.prefix { $0 != 0 }) } }
}
