import Glibc

/// The JSON of a benchmark message: `{"m":"~0000000000000001~","p":"xxx"}`, padded to the requested size. Servers send
/// no other tildes, so a receiver finds the number with a single `memchr` and without parsing.
enum Payload {
    static let marker = UInt8(ascii: "~")
    private static let head = Array("{\"m\":\"~".utf8)
    private static let middle = Array("~\",\"p\":\"".utf8)
    private static let tail = Array("\"}".utf8)
    /// The size of a message without padding.
    static let minimumSize = head.count + 16 + middle.count + tail.count

    /// The padding of a message.
    enum Filler {
        /// A single repeated letter.
        case letters
        /// Words as in real messages, different in each message. For measuring compression.
        case words
    }

    private static let words: [[UInt8]] = """
        the a of to in and is for on at we you bus line road bridge station street water power school market river \
        north south centre closed open delayed working normal again until after before since about minutes hours today \
        tomorrow please thanks service report reported repair team heavy rain traffic lights cars people near between \
        hospital airport ferry number message update next first last 12 15 20 30 45 7
        """.split(separator: " ").map { Array($0.utf8) }

    /// Messages take pieces of this, which is much cheaper than choosing their words. It is far longer than a
    /// compressor's window, so that it rarely sees a piece twice.
    private static let prose: [UInt8] = {
        var (text, state): ([UInt8], UInt64) = ([], 0)
        while text.count < 1 << 20 {
            state = scramble(state)
            text.append(contentsOf: words[Int((state >> 33) % UInt64(words.count))])
            text.append(UInt8(ascii: " "))
        }
        return text
    }()

    private static func scramble(_ state: UInt64) -> UInt64 {
        state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
    }

    /// Appends message `number` with `max(size, minimumSize)` bytes.
    static func append(_ number: UInt64, size: Int, filler: Filler = .letters, to out: inout [UInt8]) {
        out.append(contentsOf: head)
        for shift in stride(from: 60, through: 0, by: -4) {
            let digit = UInt8(truncatingIfNeeded: number >> UInt64(shift)) & 0xf
            out.append(digit < 10 ? 0x30 + digit : 0x57 + digit)
        }
        out.append(contentsOf: middle)
        switch filler {
        case .letters: out.append(contentsOf: repeatElement(UInt8(ascii: "x"), count: max(0, size - minimumSize)))
        case .words: appendWords(number, count: max(0, size - minimumSize), to: &out)
        }
        out.append(contentsOf: tail)
    }

    private static func appendWords(_ number: UInt64, count: Int, to out: inout [UInt8]) {
        let end = out.count + count
        var start: Int = Int(scramble(number) >> 33) % prose.count
        while out.count < end {
            out.append(contentsOf: prose[start...].prefix(end - out.count))
            start = 0
        }
    }

    /// Returns whether a message of this size ends where it should. `numberEnd` is the position that `next` has left.
    static func isWhole(in bytes: UnsafeRawBufferPointer, numberEnd: Int, size: Int) -> Bool {
        let end = numberEnd - (head.count + 17) + max(size, minimumSize)
        return end <= bytes.count && bytes[end - 2] == tail[0] && bytes[end - 1] == tail[1]
    }

    /// Returns the next message number at or after `position`, and moves `position` past it. Returns nil if there is
    /// none.
    @inline(__always)
    static func next(in bytes: UnsafeRawBufferPointer, _ position: inout Int) -> UInt64? {
        while position < bytes.count {
            guard let base = bytes.baseAddress,
                let found = memchr(base + position, Int32(marker), bytes.count - position)
            else {
                position = bytes.count
                return nil
            }
            let at = base.distance(to: UnsafeRawPointer(found))
            guard at + 17 < bytes.count else {
                position = bytes.count
                return nil
            }
            position = at + 18
            var number: UInt64 = 0
            for index in (at + 1)...(at + 16) {
                let byte = bytes[index]
                number = number << 4 | UInt64(byte <= 0x39 ? byte &- 0x30 : byte &- 0x57) & 0xf
            }
            return number
        }
        return nil
    }
}

/// Finds values in a JSON message without parsing it.
enum Scan {
    static func contains(_ text: StaticString, in bytes: UnsafeRawBufferPointer) -> Bool {
        position(of: text, in: bytes, from: 0) != nil
    }

    /// Returns the position of `text` at or after `start`.
    static func position(of text: StaticString, in bytes: UnsafeRawBufferPointer, from start: Int) -> Int? {
        let length = text.utf8CodeUnitCount
        guard let base = bytes.baseAddress else { return nil }
        var at = start
        while bytes.count - at >= length {
            guard let found = memchr(base + at, Int32(text.utf8Start[0]), bytes.count - at - length + 1) else { break }
            at = base.distance(to: UnsafeRawPointer(found))
            if memcmp(base + at, text.utf8Start, length) == 0 { return at }
            at += 1
        }
        return nil
    }

    /// Returns the number directly after `name`, which includes the quotes and the colon. Searches from `start` on.
    static func number(after name: StaticString, in bytes: UnsafeRawBufferPointer, from start: Int = 0) -> UInt64? {
        guard let found = position(of: name, in: bytes, from: start) else { return nil }
        var at = found + name.utf8CodeUnitCount
        var number: UInt64 = 0
        var hasDigits = false
        while at < bytes.count, case let digit = bytes[at] &- 0x30, digit < 10 {
            number = number &* 10 &+ UInt64(digit)
            hasDigits = true
            at += 1
        }
        return hasDigits ? number : nil
    }

    /// Returns the string directly after `name`, which includes the colon and the opening quote. Escapes are not
    /// supported.
    static func text(after name: StaticString, in bytes: UnsafeRawBufferPointer, from start: Int = 0) -> String? {
        guard let found = position(of: name, in: bytes, from: start) else { return nil }
        let begin = found + name.utf8CodeUnitCount
        var end = begin
        while end < bytes.count, bytes[end] != UInt8(ascii: "\"") { end += 1 }
        return String(decoding: bytes[begin..<end], as: UTF8.self)
    }

    /// Calls `body` for each JSON object in a frame. The objects are separated by line feeds.
    static func forEachLine(_ bytes: UnsafeRawBufferPointer, _ body: (UnsafeRawBufferPointer) -> Void) {
        guard let base = bytes.baseAddress else { return }
        var start = 0
        while start < bytes.count {
            var end = bytes.count
            if let found = memchr(base + start, 0x0a, bytes.count - start) {
                end = base.distance(to: UnsafeRawPointer(found))
            }
            if end > start { body(UnsafeRawBufferPointer(rebasing: bytes[start..<end])) }
            start = end + 1
        }
    }
}
