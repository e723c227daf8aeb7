/// The header fields of a message. Names are compared without regard to ASCII case. Values are raw bytes without
/// surrounding whitespace. They may contain bytes above 0x7F, but no control characters except tabs.
package struct HTTPFields: Sendable {
    private struct Field {
        var name: Range<Int>
        var value: Range<Int>
    }

    private let storage: [UInt8]
    private var fields: [Field] = []
    /// A bit for the length of each name, modulo 64. Most lookups are for missing fields, and end here.
    private var nameLengths: UInt64 = 0

    /// Parses the lines of `storage` from `position` to the empty line. `HTTPHeadScanner` has already checked that
    /// every line ends with CR LF.
    package init(storage: [UInt8], from position: Int, limit: Int) throws(HTTPError) {
        self.storage = storage
        fields.reserveCapacity(16)
        var start = position
        while true {
            var end = start
            while storage[end] != Octet.carriageReturn { end += 1 }
            if end == start { return }
            guard fields.count < limit else { throw .tooManyHeaders(limit: limit) }
            let field = try HTTPFields.parseLine(storage, start..<end)
            fields.append(field)
            nameLengths |= 1 &<< UInt64(field.name.count)
            start = end + 2
        }
    }

    private static func parseLine(_ storage: [UInt8], _ line: Range<Int>) throws(HTTPError) -> Field {
        if Octet.isBlank(storage[line.lowerBound]) { throw .obsoleteFolding }
        var colon = line.lowerBound
        while colon < line.upperBound, Octet.isToken(storage[colon]) { colon += 1 }
        // Whitespace before the colon is refused here too, as RFC 9112, 5.1 requires.
        guard colon < line.upperBound, storage[colon] == UInt8(ascii: ":"), colon > line.lowerBound else {
            throw .malformedHeader
        }
        var value = (colon + 1)..<line.upperBound
        while let first = value.first, Octet.isBlank(storage[first]) { value = value.dropFirst() }
        while let last = value.last, Octet.isBlank(storage[last]) { value = value.dropLast() }
        return Field(name: line.lowerBound..<colon, value: value)
    }

    package var count: Int { fields.count }

    /// Returns the field at `index`, in the order of the head.
    package subscript(index: Int) -> (name: ArraySlice<UInt8>, value: ArraySlice<UInt8>) {
        (storage[fields[index].name], storage[fields[index].value])
    }

    /// Returns the index of the first field with this name, from `start` on.
    @inline(__always)
    private func index(of name: String, from start: Int = 0) -> Int? {
        nameLengths & (1 &<< UInt64(name.utf8.count)) == 0 ? nil : search(for: name, from: start)
    }

    @inline(never)
    private func search(for name: String, from start: Int) -> Int? {
        let length = name.utf8.count
        return (start..<fields.count).first {
            fields[$0].name.count == length && Octet.equalsIgnoringCase(storage[fields[$0].name], name)
        }
    }

    private func forEachValue(of name: String, _ body: (Range<Int>) -> Void) {
        var start = 0
        while let index = index(of: name, from: start) {
            body(fields[index].value)
            start = index + 1
        }
    }

    /// Returns the first value of `name`.
    package func first(_ name: String) -> ArraySlice<UInt8>? { index(of: name).map { storage[fields[$0].value] } }

    /// Returns the value of `name`, or nil unless it occurs exactly once.
    package func only(_ name: String) -> ArraySlice<UInt8>? {
        guard let found = index(of: name), index(of: name, from: found + 1) == nil else { return nil }
        return storage[fields[found].value]
    }

    /// Returns how often `name` occurs.
    package func count(of name: String) -> Int {
        var count = 0
        forEachValue(of: name) { _ in count += 1 }
        return count
    }

    /// Returns the first value of `name` as text, or nil if it is missing or not UTF-8.
    package func text(_ name: String) -> String? {
        first(name).flatMap { String(validating: $0, as: UTF8.self) }
    }

    /// Returns the elements of a comma-separated list, which may be spread over several fields (RFC 9110, 5.6.1). Empty
    /// elements are skipped.
    package func list(_ name: String) -> [ArraySlice<UInt8>] {
        var members: [ArraySlice<UInt8>] = []
        forEachValue(of: name) { value in
            for part in storage[value].split(separator: UInt8(ascii: ",")) {
                let member = Octet.trimmed(part)
                if !member.isEmpty { members.append(member) }
            }
        }
        return members
    }

    /// Returns true if the list `name` contains `token`, without regard to ASCII case.
    package func hasToken(_ token: String, in name: String) -> Bool {
        guard let first = first(name) else { return false }
        return Octet.equalsIgnoringCase(first, token) || list(name).contains { Octet.equalsIgnoringCase($0, token) }
    }
}
