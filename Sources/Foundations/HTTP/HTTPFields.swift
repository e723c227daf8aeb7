/// The header fields of a message. Names are compared without regard to ASCII case. Values are raw bytes without
/// surrounding whitespace. They may contain bytes above 0x7F, but no control characters except tabs.
package struct HTTPFields: Sendable {
    /// The place of a field. Its value is between the colon and the start of the next line.
    private struct Line: BitwiseCopyable {
        let start: Int
        let nameCount: Int
    }

    /// The bytes of the message, and then a `Line` for each field and for the empty line. One allocation holds both.
    private let storage: [UInt8]
    package let count: Int
    /// The `signature` of each name. Most lookups are for missing fields, and end here.
    private let signatures: UInt64
    /// Those that occur more than once.
    private let repeats: UInt64

    /// Parses the fields of the head at the start of `message`, and keeps all of `message`.
    init(_ message: ByteRun, _ outline: HTTPHeadScanner.Outline, limit: Int) throws(HTTPError) {
        let (count, stride) = (min(outline.fieldCount, limit), MemoryLayout<Line>.stride)
        var failure: HTTPError? = outline.fieldCount > limit ? .tooManyHeaders(limit: limit) : nil
        var (signatures, repeats): (UInt64, UInt64) = (0, 0)
        let size = message.count + (count + 1) * stride
        storage = [UInt8](unsafeUninitializedCapacity: size) { buffer, initializedCount in
            let target = UnsafeMutableRawBufferPointer(buffer)
            target.copyMemory(from: message.buffer)
            var (start, place) = (outline.startLineEnd &+ 2, message.count)
            for _ in 0..<count {
                let colon = message.endOfToken(from: start)
                // Whitespace before the colon is refused here too, as RFC 9112, 5.1 requires.
                guard colon > start, message[colon] == UInt8(ascii: ":") else {
                    failure = Octet.isBlank(message[start]) ? .obsoleteFolding : .malformedHeader
                    return
                }
                let signature = HTTPFields.signature(count: colon &- start, first: message[start])
                (signatures, repeats) = (signatures | signature, repeats | signatures & signature)
                target.storeBytes(of: Line(start: start, nameCount: colon &- start), toByteOffset: place, as: Line.self)
                start = message.search(for: Octet.carriageReturn, from: colon) &+ 2
                place &+= stride
            }
            target.storeBytes(of: Line(start: start, nameCount: 0), toByteOffset: place, as: Line.self)
            initializedCount = size
        }
        if let failure { throw failure }
        (self.count, self.signatures, self.repeats) = (count, signatures, repeats)
    }

    /// One bit, which few of the usual names share.
    @inline(__always)
    private static func signature(count: Int, first: UInt8) -> UInt64 { 1 &<< (count &* 13 &+ Int(first & 0x1F)) }

    /// Returns a part of the message.
    func bytes(_ range: Range<Int>) -> ArraySlice<UInt8> { storage[range] }

    /// The number of bytes that were kept of the message.
    @inline(__always) var messageCount: Int { storage.count &- (count &+ 1) &* MemoryLayout<Line>.stride }

    // MARK: Places

    @inline(__always)
    private func line(_ index: Int, in bytes: ByteRun) -> Line {
        bytes.load(Line.self, at: messageCount &+ index &* MemoryLayout<Line>.stride)
    }

    private func value(at index: Int) -> Range<Int> {
        storage.withRun { bytes in
            let (field, next) = (line(index, in: bytes), line(index &+ 1, in: bytes))
            return bytes.trimming(field.start &+ field.nameCount &+ 1, next.start &- 2)
        }
    }

    /// Returns the index of the first field with this name, or of the next one after `last`. Inlined, so that the
    /// signature of a literal is a constant.
    @inline(__always)
    private func index(of name: String, after last: Int? = nil) -> Int? {
        guard let first = name.utf8.first,
            (last == nil ? signatures : repeats) & HTTPFields.signature(count: name.utf8.count, first: first) != 0
        else { return nil }
        return name.withRun { search(for: $0, from: (last ?? -1) &+ 1) }
    }

    @inline(never)
    private func search(for name: ByteRun, from start: Int) -> Int? {
        storage.withRun { bytes in
            var index = start
            while index < count {
                let field = line(index, in: bytes)
                if field.nameCount == name.count,
                    bytes.part(field.start, field.start &+ name.count).equalsIgnoringCase(name)
                {
                    return index
                }
                index &+= 1
            }
            return nil
        }
    }

    /// Visits the elements of the list `name` from its first field on, until `isLast` returns true.
    private func containsElement(of name: String, from first: Int, where isLast: (Range<Int>) -> Bool) -> Bool {
        storage.withRun { bytes in
            let comma = ByteRun.Block(repeating: UInt8(ascii: ","))
            let lineEnd = ByteRun.Block(repeating: Octet.carriageReturn)
            var next: Int? = first
            while let field = next {
                let value = value(at: field)
                var start = value.lowerBound
                while start < value.upperBound {
                    let end = bytes.search(from: start) { ($0 .== comma) .| ($0 .== lineEnd) }
                    let element = bytes.trimming(start, end)
                    if !element.isEmpty, isLast(element) { return true }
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
        return (storage[field.start..<field.start + field.nameCount], storage[value(at: index)])
    }

    @inline(__always) package func contains(_ name: String) -> Bool { index(of: name) != nil }

    /// Returns the first value of `name`.
    @inline(__always)
    package func first(_ name: String) -> ArraySlice<UInt8>? {
        guard let found = index(of: name) else { return nil }
        return storage[value(at: found)]
    }

    /// Returns the value of `name`, or nil unless it occurs exactly once.
    @inline(__always)
    package func only(_ name: String) -> ArraySlice<UInt8>? {
        guard let found = index(of: name), index(of: name, after: found) == nil else { return nil }
        return storage[value(at: found)]
    }

    /// Returns how often `name` occurs.
    @inline(__always)
    package func count(of name: String) -> Int {
        var (count, last): (Int, Int?) = (0, nil)
        while let found = index(of: name, after: last) { (count, last) = (count &+ 1, found) }
        return count
    }

    /// Returns the first value of `name` as text, or nil if it is missing or not UTF-8.
    @inline(__always)
    package func text(_ name: String) -> String? {
        guard let value = first(name) else { return nil }
        return String(validating: value, as: UTF8.self)
    }

    /// Returns the elements of a comma-separated list, which may be spread over several fields (RFC 9110, 5.6.1). Empty
    /// elements are skipped.
    @inline(__always)
    package func list(_ name: String) -> [ArraySlice<UInt8>] {
        guard let found = index(of: name) else { return [] }
        return list(name, from: found)
    }

    private func list(_ name: String, from first: Int) -> [ArraySlice<UInt8>] {
        var elements: [ArraySlice<UInt8>] = []
        _ = containsElement(of: name, from: first) { element in
            elements.append(storage[element])
            return false
        }
        return elements
    }

    /// Returns true if the list `name` contains `token`, without regard to ASCII case.
    @inline(__always)
    package func hasToken(_ token: String, in name: String) -> Bool {
        guard let found = index(of: name) else { return false }
        return token.withRun { hasToken($0, in: name, from: found) }
    }

    private func hasToken(_ token: ByteRun, in name: String, from first: Int) -> Bool {
        storage.withRun { bytes in
            containsElement(of: name, from: first) {
                bytes.part($0.lowerBound, $0.upperBound).equalsIgnoringCase(token)
            }
        }
    }

    /// Returns the value of Content-Length, or nil if there is none.
    func contentLength() throws(HTTPError) -> Int? {
        guard let found = index(of: "content-length") else { return nil }
        guard index(of: "content-length", after: found) == nil else { throw .duplicateContentLength }
        // 18 digits always fit into an integer. A list such as "5, 5" is refused.
        let digits = value(at: found)
        guard !digits.isEmpty, digits.count <= 18 else { throw .invalidContentLength }
        var length = 0
        for index in digits {
            let digit = storage.withRun { $0[index] } &- UInt8(ascii: "0")
            guard digit <= 9 else { throw .invalidContentLength }
            length = length &* 10 &+ Int(digit)
        }
        return length
    }
}
