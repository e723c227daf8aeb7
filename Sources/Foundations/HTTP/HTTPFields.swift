/// The header fields of a message. Names are compared without regard to ASCII case. Values are raw bytes without
/// surrounding whitespace. They may contain bytes above 0x7F, but no control characters except tabs.
package struct HTTPFields: Sendable {
    /// The place of a field. Its value is between the colon and the start of the next line.
    private struct Line {
        let start: Int
        let nameCount: Int
    }

    /// The bytes of the message, and then a `Line` for each field and for the empty line. One allocation holds both.
    private let storage: [UInt8]
    private let linesStart: Int
    package let count: Int
    /// The `signature` of each name. Most lookups are for missing fields, and end here.
    private let signatures: UInt64

    /// Parses the fields of the head at the start of `message`, and keeps all of `message`.
    init(_ message: UnsafeRawBufferPointer, _ outline: HTTPHeadScanner.Outline, limit: Int) throws(HTTPError) {
        let (count, stride) = (min(outline.fieldCount, limit), MemoryLayout<Line>.stride)
        var failure: HTTPError? = outline.fieldCount > limit ? .tooManyHeaders(limit: limit) : nil
        var signatures: UInt64 = 0
        let size = message.count + (count + 1) * stride
        storage = [UInt8](unsafeUninitializedCapacity: size) { buffer, initializedCount in
            let target = UnsafeMutableRawBufferPointer(buffer)
            target.copyMemory(from: message)
            var (start, place) = (outline.startLineEnd &+ 2, message.count)
            for _ in 0..<count {
                let colon = message.endOfToken(from: start)
                // Whitespace before the colon is refused here too, as RFC 9112, 5.1 requires.
                guard colon > start, message[colon] == UInt8(ascii: ":") else {
                    failure = Octet.isBlank(message[start]) ? .obsoleteFolding : .malformedHeader
                    return
                }
                signatures |= HTTPFields.signature(count: colon &- start, first: message[start])
                target.storeBytes(of: Line(start: start, nameCount: colon &- start), toByteOffset: place, as: Line.self)
                start = message.search(for: Octet.carriageReturn, from: colon) &+ 2
                place &+= stride
            }
            target.storeBytes(of: Line(start: start, nameCount: 0), toByteOffset: place, as: Line.self)
            initializedCount = size
        }
        if let failure { throw failure }
        (linesStart, self.count, self.signatures) = (message.count, count, signatures)
    }

    /// One bit, which few of the usual names share.
    @inline(__always)
    private static func signature(count: Int, first: UInt8) -> UInt64 { 1 &<< (count &* 13 &+ Int(first & 0x1F)) }

    /// Returns a part of the message.
    func bytes(_ range: Range<Int>) -> ArraySlice<UInt8> { storage[range] }

    /// The number of bytes that were kept of the message.
    var messageCount: Int { linesStart }

    // MARK: Places

    @inline(__always)
    private func line(_ index: Int, in bytes: UnsafeRawBufferPointer) -> Line {
        bytes.loadUnaligned(fromByteOffset: linesStart &+ index &* MemoryLayout<Line>.stride, as: Line.self)
    }

    private func value(at index: Int) -> Range<Int> {
        storage.withUnsafeBytes { bytes in
            let (field, next) = (line(index, in: bytes), line(index &+ 1, in: bytes))
            return HTTPFields.trimmed(field.start &+ field.nameCount &+ 1, next.start &- 2, in: bytes)
        }
    }

    @inline(__always)
    private static func trimmed(_ start: Int, _ end: Int, in bytes: UnsafeRawBufferPointer) -> Range<Int> {
        var (start, end) = (start, end)
        while start < end, Octet.isBlank(bytes[start]) { start &+= 1 }
        while start < end, Octet.isBlank(bytes[end &- 1]) { end &-= 1 }
        return start..<end
    }

    /// Returns the index of the first field with this name, from `start` on. Inlined, so that the signature of a
    /// literal is a constant.
    @inline(__always)
    private func index(of name: String, from start: Int = 0) -> Int? {
        name.withBytes { name in
            guard let first = name.first, signatures & HTTPFields.signature(count: name.count, first: first) != 0
            else { return nil }
            return search(for: name, from: start)
        }
    }

    @inline(never)
    private func search(for name: UnsafeRawBufferPointer, from start: Int) -> Int? {
        storage.withUnsafeBytes { bytes in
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
        storage.withUnsafeBytes { bytes in
            var next: Int? = first
            while let field = next {
                let value = value(at: field)
                var start = value.lowerBound
                while start < value.upperBound {
                    let end = bytes.part(0, value.upperBound).search(for: UInt8(ascii: ","), from: start)
                    let element = HTTPFields.trimmed(start, end, in: bytes)
                    if !element.isEmpty, isLast(element) { return true }
                    start = end &+ 1
                }
                next = index(of: name, from: field &+ 1)
            }
            return false
        }
    }

    // MARK: Lookups

    /// Returns the field at `index`, in the order of the head.
    package subscript(index: Int) -> (name: ArraySlice<UInt8>, value: ArraySlice<UInt8>) {
        precondition(index >= 0 && index < count, "there is such a field")
        let field = storage.withUnsafeBytes { line(index, in: $0) }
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
        guard let found = index(of: name), index(of: name, from: found &+ 1) == nil else { return nil }
        return storage[value(at: found)]
    }

    /// Returns how often `name` occurs.
    @inline(__always)
    package func count(of name: String) -> Int {
        var (count, start) = (0, 0)
        while let found = index(of: name, from: start) { (count, start) = (count &+ 1, found &+ 1) }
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
        return token.withBytes { hasToken($0, in: name, from: found) }
    }

    private func hasToken(_ token: UnsafeRawBufferPointer, in name: String, from first: Int) -> Bool {
        storage.withUnsafeBytes { bytes in
            containsElement(of: name, from: first) {
                bytes.part($0.lowerBound, $0.upperBound).equalsIgnoringCase(token)
            }
        }
    }

    /// Returns the value of Content-Length, or nil if there is none.
    func contentLength() throws(HTTPError) -> Int? {
        guard let found = index(of: "content-length") else { return nil }
        guard index(of: "content-length", from: found &+ 1) == nil else { throw .duplicateContentLength }
        // 18 digits always fit into an integer. A list such as "5, 5" is refused.
        let digits = value(at: found)
        guard !digits.isEmpty, digits.count <= 18 else { throw .invalidContentLength }
        var length = 0
        for index in digits {
            let digit = storage[index] &- UInt8(ascii: "0")
            guard digit <= 9 else { throw .invalidContentLength }
            length = length &* 10 &+ Int(digit)
        }
        return length
    }
}
