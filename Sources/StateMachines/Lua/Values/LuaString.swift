/// A string of bytes in the heap of an interpreter. It never changes.
package struct LuaString {
    struct Body {
        var header: ObjectHeader
        /// 0: not computed yet.
        var hash: UInt32
        var count: Int
    }

    let body: UnsafeMutablePointer<Body>

    @inline(__always)
    init(body: UnsafeMutablePointer<Body>) { self.body = body }

    @inline(__always)
    package var count: Int { body.pointee.count }

    /// The bytes follow the body.
    @inline(__always)
    var start: UnsafeMutablePointer<UInt8> {
        UnsafeMutableRawPointer(body + 1).assumingMemoryBound(to: UInt8.self)
    }

    /// Valid as long as the string: until the interpreter's next run, if it stays reachable from the script.
    @inline(__always)
    package var buffer: UnsafeBufferPointer<UInt8> { UnsafeBufferPointer(start: start, count: count) }

    package var bytes: [UInt8] { Array(buffer) }

    /// For messages.
    package var text: String { String(decoding: buffer, as: UTF8.self) }

    @inline(__always)
    var hash: UInt32 {
        let known = body.pointee.hash
        return known != 0 ? known : computeHash()
    }

    /// Hashes decide how long a search takes, and nothing that scripts can see.
    @inline(never)
    private func computeHash() -> UInt32 {
        var state = UInt64(count) &* 0x9e37_79b9_7f4a_7c15
        var position = 0
        let raw = UnsafeRawPointer(start)
        while position + 8 <= count {
            state = LuaString.mix(state ^ raw.loadUnaligned(fromByteOffset: position, as: UInt64.self))
            position += 8
        }
        var rest: UInt64 = 0
        while position < count {
            rest = rest << 8 | UInt64(start[position])
            position += 1
        }
        let hash = UInt32(truncatingIfNeeded: LuaString.mix(state ^ rest)) | 1
        body.pointee.hash = hash
        return hash
    }

    @inline(__always)
    static func mix(_ value: UInt64) -> UInt64 {
        let (high, low) = (value ^ 0x2545_f491_4f6c_dd1d).multipliedFullWidth(by: 0xd6e8_feb8_6659_fd93)
        return high ^ low
    }

    @inline(__always)
    package static func == (a: LuaString, b: LuaString) -> Bool {
        a.body == b.body || (a.count == b.count && a.hash == b.hash && a.hasSameBytes(b))
    }

    private func hasSameBytes(_ other: LuaString) -> Bool {
        let (a, b) = (UnsafeRawPointer(start), UnsafeRawPointer(other.start))
        var position = 0
        while position + 8 <= count {
            let word = a.loadUnaligned(fromByteOffset: position, as: UInt64.self)
            if word != b.loadUnaligned(fromByteOffset: position, as: UInt64.self) { return false }
            position += 8
        }
        while position < count {
            if start[position] != other.start[position] { return false }
            position += 1
        }
        return true
    }

    /// By unsigned bytes, whatever the locale of the machine.
    package static func < (a: LuaString, b: LuaString) -> Bool {
        a.buffer.lexicographicallyPrecedes(b.buffer)
    }
}
