import Primitives

/// What a batch has done to the replicated state. A follower that repeats the steps of a batch in their order need not
/// run its reads or scripts.
///
/// Bytes: the step u8, then its fields.
enum ShortcutStep: UInt8 {
    /// A command of the batch has written: the RESP version u8, and its position in the batch varint.
    case command = 0
    /// A script has called a command that writes: the RESP version u8, the database varint, and the arguments.
    case call = 1
    /// A read has used a key for the first time in this second: the database varint, and the key.
    case use = 2
    /// Keys had to be evicted before a command.
    case evict = 3
    /// A key that blocked commands wait for has changed.
    case serve = 4
    /// A script of the cache was used: the five words of its digest, little-endian.
    case script = 5
    /// A script has drawn its random seed.
    case draw = 6
    /// A script has asked for the time.
    case time = 7
}

/// Names a batch by the index of its entry, and by where it ends in that.
struct BatchPlace: Equatable, Sendable {
    let index: LogIndex
    let end: Int

    init(_ index: LogIndex, _ end: Int) { (self.index, self.end) = (index, end) }

    func precedes(_ other: BatchPlace) -> Bool { index != other.index ? index < other.index : end < other.end }
}
