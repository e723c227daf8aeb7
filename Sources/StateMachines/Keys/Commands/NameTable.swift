/// Maps a fixed set of names, in any case, to numbers. A lookup in a `Dictionary` costs as much as a small command.
///
/// A bucket holds the first eight bytes of its name, so most lookups are one multiplication and one comparison.
package struct NameTable: Sendable {
    private struct Bucket {
        var prefix: UInt64 = 0
        /// 0: the bucket is free.
        var length: UInt16 = 0
        var number: UInt16 = 0
        /// Where the rest of the name begins in `suffixes`.
        var suffix: UInt16 = 0
    }

    private static var bits: Int { 10 }
    private static var size: Int { 1 << bits }

    private var buckets = [Bucket](repeating: Bucket(), count: NameTable.size)
    private var suffixes: [UInt8] = []
    private var count = 0

    package init() {}

    package mutating func add(_ name: [UInt8], as number: Int) {
        precondition(!name.isEmpty && count < NameTable.size / 2, "the name is empty, or the table is too small")
        precondition(name.withUnsafeBytes(find) == nil, "\(String(decoding: name, as: UTF8.self)) is there twice")
        let prefix = name.withUnsafeBytes { NameTable.lowercased($0.firstWord) }
        var place = NameTable.place(of: prefix)
        while buckets[place].length != 0 { place = (place + 1) % NameTable.size }
        buckets[place] = Bucket(
            prefix: prefix,
            length: UInt16(name.count),
            number: UInt16(number),
            suffix: UInt16(suffixes.count)
        )
        suffixes += name.dropFirst(8).map(KeyCommands.lower)
        count += 1
    }

    package func find(_ name: UnsafeRawBufferPointer) -> Int? {
        let prefix = NameTable.lowercased(name.firstWord)
        var place = NameTable.place(of: prefix)
        while case let bucket = buckets.withUnsafeBufferPointer({ $0[place] }), bucket.length != 0 {
            if bucket.prefix == prefix, Int(bucket.length) == name.count, name.count <= 8 || hasSuffix(name, bucket) {
                return Int(bucket.number)
            }
            place = (place &+ 1) & (NameTable.size - 1)
        }
        return nil
    }

    private func hasSuffix(_ name: UnsafeRawBufferPointer, _ bucket: Bucket) -> Bool {
        for index in 8..<name.count where KeyCommands.lower(name[index]) != suffixes[Int(bucket.suffix) + index - 8] {
            return false
        }
        return true
    }

    private static func place(of prefix: UInt64) -> Int {
        Int(truncatingIfNeeded: (prefix &* 0x9e37_79b9_7f4a_7c15) >> (64 - bits))
    }

    /// Converts eight bytes at once. Each sum sets the top bit of the bytes that have reached its letter.
    private static func lowercased(_ word: UInt64) -> UInt64 {
        let ascii = word & 0x7f7f_7f7f_7f7f_7f7f
        let (fromA, pastZ) = (ascii &+ 0x3f3f_3f3f_3f3f_3f3f, ascii &+ 0x2525_2525_2525_2525)
        let capitals: UInt64 = fromA & ~pastZ & ~word & 0x8080_8080_8080_8080
        return word | capitals >> 2
    }
}
