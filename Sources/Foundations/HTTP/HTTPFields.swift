/// The header fields of a message. Names are compared without regard to ASCII case. Values are raw bytes without
/// surrounding whitespace. They may contain bytes above 0x7F, but no control characters except tabs.
///
/// Most lookups are for missing fields, and are inlined as the test of one bit. What they use is not private, because
/// other modules could not inline them otherwise.
package struct HTTPFields: Sendable {
    /// The place of a field. Its value is between the colon and the start of the next line.
    private struct Line: BitwiseCopyable {
        let start: Int
        let nameCount: Int
    }

    /// The bytes of the message, then a `Line` for each field and for the empty line, and then unused space.
    let storage: [UInt8]
    /// The number of bytes that were kept of the message.
    let messageCount: Int
    package let count: Int
    /// The `signature` of each name.
    let signatures: UInt64
    /// Those that occur more than once.
    let repeats: UInt64

    /// Parses the fields of the head at the start of `message`, and keeps all of `message`.
    init(_ message: ByteRun, _ outline: HTTPHeadScanner.Outline, limit: Int, reusing spare: inout SpareHeads)
        throws(HTTPError)
    {
        let (count, stride) = (min(outline.fieldCount, limit), MemoryLayout<Line>.stride)
        var (signatures, repeats): (UInt64, UInt64) = (0, 0)
        var storage = spare.take(size: message.count + (count + 1) * stride)
        let failure = storage.withUnsafeMutableBytes { target -> HTTPError? in
            target.copyMemory(from: message.buffer)
            var (start, place) = (outline.startLineEnd &+ 2, message.count)
            for _ in 0..<count {
                let colon = message.endOfToken(from: start)
                // Whitespace before the colon is refused here too, as RFC 9112, 5.1 requires.
                guard colon > start, message[colon] == UInt8(ascii: ":") else {
                    return Octet.isBlank(message[start]) ? .obsoleteFolding : .malformedHeader
                }
                let signature = HTTPFieldName(message.part(start, colon)).signature
                (signatures, repeats) = (signatures | signature, repeats | signatures & signature)
                target.storeBytes(of: Line(start: start, nameCount: colon &- start), toByteOffset: place, as: Line.self)
                start = message.search(for: Octet.carriageReturn, from: colon) &+ 2
                place &+= stride
            }
            target.storeBytes(of: Line(start: start, nameCount: 0), toByteOffset: place, as: Line.self)
            return outline.fieldCount > limit ? .tooManyHeaders(limit: limit) : nil
        }
        if let failure { throw failure }
        self.storage = storage
        (messageCount, self.count, self.signatures, self.repeats) = (message.count, count, signatures, repeats)
    }

    // MARK: Places

    @inline(__always)
    private func line(_ index: Int, in bytes: ByteRun) -> Line {
        bytes.load(Line.self, at: messageCount &+ index &* MemoryLayout<Line>.stride)
    }

    @inline(__always)
    private func range(ofValue index: Int, in bytes: ByteRun) -> Range<Int> {
        let (field, next) = (line(index, in: bytes), line(index &+ 1, in: bytes))
        return bytes.trimming(field.start &+ field.nameCount &+ 1, next.start &- 2)
    }

    @inline(never)
    func value(at index: Int) -> ArraySlice<UInt8> { storage[storage.withRun { range(ofValue: index, in: $0) }] }

    /// Returns the index of the first field with this name.
    @inline(__always)
    func index(of name: HTTPFieldName) -> Int? { signatures & name.signature == 0 ? nil : search(for: name, from: 0) }

    @inline(__always)
    func index(of name: HTTPFieldName, after last: Int) -> Int? {
        repeats & name.signature == 0 ? nil : search(for: name, from: last &+ 1)
    }

    @inline(never)
    func search(for name: HTTPFieldName, from start: Int) -> Int? {
        storage.withRun { bytes in
            var index = start
            while index < count {
                let field = line(index, in: bytes)
                if field.nameCount == name.text.count,
                    bytes.part(field.start, field.start &+ field.nameCount).equalsIgnoringCase(name.text)
                {
                    return index
                }
                index &+= 1
            }
            return nil
        }
    }

    /// Visits the elements of the list `name` from its first field on, until `isLast` returns true.
    @inline(__always)
    private func containsElement(of name: HTTPFieldName, from first: Int, where isLast: (Range<Int>, ByteRun) -> Bool)
        -> Bool
    {
        storage.withRun { bytes in
            let comma = ByteRun.Block(repeating: UInt8(ascii: ","))
            let lineEnd = ByteRun.Block(repeating: Octet.carriageReturn)
            var next: Int? = first
            while let field = next {
                let value = range(ofValue: field, in: bytes)
                var start = value.lowerBound
                while start < value.upperBound {
                    let end = bytes.search(from: start) { ($0 .== comma) .| ($0 .== lineEnd) }
                    let element = bytes.trimming(start, end)
                    if !element.isEmpty, isLast(element, bytes) { return true }
                    start = end &+ 1
                }
                next = index(of: name, after: field)
            }
            return false
        }
    }

    // MARK: Lookups

    /// Returns the field at `index`, in the order of the head.
    package subscript(index: Int) -> (name: ArraySlice<UInt8>, value: ArraySlice<UInt8>) {
        precondition(index >= 0 && index < count, "there is such a field")
        let field = storage.withRun { line(index, in: $0) }
        return (storage[field.start..<field.start + field.nameCount], value(at: index))
    }

    @inline(__always) package func contains(_ name: HTTPFieldName) -> Bool { index(of: name) != nil }

    /// Returns the first value of `name`.
    @inline(__always)
    package func first(_ name: HTTPFieldName) -> ArraySlice<UInt8>? {
        guard let found = index(of: name) else { return nil }
        return value(at: found)
    }

    /// Returns the value of `name`, or nil unless it occurs exactly once.
    @inline(__always)
    package func only(_ name: HTTPFieldName) -> ArraySlice<UInt8>? {
        guard let found = index(of: name), index(of: name, after: found) == nil else { return nil }
        return value(at: found)
    }

    /// Returns how often `name` occurs.
    @inline(__always)
    package func count(of name: HTTPFieldName) -> Int {
        var (count, next) = (0, index(of: name))
        while let found = next { (count, next) = (count &+ 1, index(of: name, after: found)) }
        return count
    }

    /// Returns the first value of `name` as text, or nil if it is missing or not UTF-8.
    @inline(__always)
    package func text(_ name: HTTPFieldName) -> String? {
        guard let found = index(of: name) else { return nil }
        return text(at: found)
    }

    @inline(never) func text(at index: Int) -> String? { String(validating: value(at: index), as: UTF8.self) }

    /// Returns the elements of a comma-separated list, which may be spread over several fields (RFC 9110, 5.6.1). Empty
    /// elements are skipped.
    @inline(__always)
    package func list(_ name: HTTPFieldName) -> [ArraySlice<UInt8>] {
        guard let found = index(of: name) else { return [] }
        return list(name, from: found)
    }

    @inline(never)
    func list(_ name: HTTPFieldName, from first: Int) -> [ArraySlice<UInt8>] {
        var elements: [ArraySlice<UInt8>] = []
        _ = containsElement(of: name, from: first) { element, _ in
            elements.append(storage[element])
            return false
        }
        return elements
    }

    /// Returns true if the list `name` contains `token`, without regard to ASCII case.
    @inline(__always)
    package func hasToken(_ token: StaticString, in name: HTTPFieldName) -> Bool {
        guard let found = index(of: name) else { return false }
        return hasToken(ByteRun(token), in: name, from: found)
    }

    @inline(never)
    func hasToken(_ token: ByteRun, in name: HTTPFieldName, from first: Int) -> Bool {
        containsElement(of: name, from: first) { $1.part($0.lowerBound, $0.upperBound).equalsIgnoringCase(token) }
    }

    /// Returns the value of Content-Length, or nil if there is none.
    func contentLength() throws(HTTPError) -> Int? {
        guard let found = index(of: "content-length") else { return nil }
        guard index(of: "content-length", after: found) == nil else { throw .duplicateContentLength }
        let length = storage.withRun { bytes -> Int? in
            // 18 digits always fit into an integer. A list such as "5, 5" is refused.
            let digits = range(ofValue: found, in: bytes)
            guard !digits.isEmpty, digits.count <= 18 else { return nil }
            var length = 0
            for index in digits {
                let digit = bytes[index] &- UInt8(ascii: "0")
                guard digit <= 9 else { return nil }
                length = length &* 10 &+ Int(digit)
            }
            return length
        }
        guard let length else { throw .invalidContentLength }
        return length
    }
}
