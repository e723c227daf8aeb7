import Primitives

/// The members of a JSON object by name. An object with duplicate names is refused, because two parsers could disagree
/// on which of them counts.
package struct JSONMembers {
    /// A string that is found faster.
    private struct Name: Hashable {
        /// Nil unless the name is ASCII. Other strings can be equal in different encodings.
        private let digest: Int?
        let text: String
        /// One bit for an ASCII name, by its length and first letter. All bits for others.
        let mark: UInt64

        init(_ text: consuming String) {
            digest = text.withUTF8 { $0.allSatisfy { $0 < 0x80 } ? QuickHash.key(.init($0), seed: 0) : nil }
            mark = digest == nil ? .max : Name.mark(of: text)
            self.text = text
        }

        @inline(__always) static func mark(of text: String) -> UInt64 {
            1 &<< UInt64(truncatingIfNeeded: text.utf8.count &* 11 &+ Int(text.utf8.first ?? 0))
        }

        func _rawHashValue(seed: Int) -> Int {
            guard let digest else { return text._rawHashValue(seed: seed) }
            return QuickHash.key(UInt64(truncatingIfNeeded: digest), seed: seed)
        }
    }

    private let bytes: [UInt8]
    private let values: [Name: JSONValue]
    /// The marks of all names. They answer most lookups, which are for claims that a token does not have.
    private let marks: UInt64
    private let ignoresCase: Bool

    /// - Parameter ignoresCase: also finds `expire_at` as `Expire_At` or `expireAt`, here and in nested objects. Not
    ///   for tokens: their claims are case-sensitive, and an identity provider's other claims must grant nothing.
    package init(_ text: [UInt8], ignoresCase: Bool = false) throws(JSONError) {
        let bytes = Array(JSONScanner.withoutByteOrderMark(text[...]))
        self.bytes = bytes
        self.ignoresCase = ignoresCase
        // `withUnsafeBytes` does not support typed errors, so the error is returned as a value.
        values = try bytes.withUnsafeBytes { raw -> Result<[Name: JSONValue], JSONError> in
            do throws(JSONError) { return .success(try JSONMembers.read(raw)) } catch { return .failure(error) }
        }.get()
        marks = values.keys.reduce(0) { $0 | $1.mark }
    }

    private static func read(_ raw: UnsafeRawBufferPointer) throws(JSONError) -> [Name: JSONValue] {
        var scanner = JSONScanner(raw)
        var values = [Name: JSONValue](minimumCapacity: 6)
        try scanner.enterObject()
        while let name = try scanner.nextMember() {
            let text = String(decoding: scanner.text(name), as: UTF8.self)
            guard values.updateValue(try scanner.value(), forKey: Name(text)) == nil else {
                throw JSONError(.duplicateMember, at: name.range.lowerBound)
            }
        }
        try scanner.expectEnd()
        return values
    }

    private subscript(name: String) -> JSONValue? {
        if marks & Name.mark(of: name) != 0, let value = values[Name(name)] { return value }
        return ignoresCase ? firstValue(resembling: name) : nil
    }

    private func firstValue(resembling name: String) -> JSONValue? {
        func letters(_ name: String) -> some Sequence<UInt8> {
            name.utf8.lazy.filter { $0 != UInt8(ascii: "_") }.map { 0x41...0x5A ~= $0 ? $0 | 0x20 : $0 }
        }
        let alike = values.lazy.filter { letters($0.key.text).elementsEqual(letters(name)) }
        return alike.min { $0.value.range.lowerBound < $1.value.range.lowerBound }?.value
    }

    package var names: [String] { values.keys.map(\.text) }

    /// Null counts as missing.
    package func has(_ name: String) -> Bool { self[name].map { $0.kind != .null } ?? false }

    /// Returns nil if the member is missing or not a string.
    package func text(_ name: String) -> [UInt8]? {
        guard let value = self[name], value.kind == .string else { return nil }
        return bytes.withUnsafeBytes { JSONScanner($0).text(value) }
    }

    package func string(_ name: String) -> String? { text(name).map { String(decoding: $0, as: UTF8.self) } }

    /// Returns the number of seconds, which may have a fraction. Nil if the member is missing or not a number.
    package func seconds(_ name: String) -> Double? {
        guard let value = self[name], value.kind == .number else { return nil }
        let text = bytes[value.range]
        return Decimal.integer(text).map { Double($0) } ?? Double(String(decoding: text, as: UTF8.self))
    }

    package func isTrue(_ name: String) -> Bool {
        guard let value = self[name], value.kind == .boolean else { return false }
        return bytes[value.range.lowerBound] == UInt8(ascii: "t")
    }

    /// Returns any value as it is written. Nil if the member is missing or null.
    package func valueText(_ name: String) -> [UInt8]? {
        guard let value = self[name], value.kind != .null else { return nil }
        return Array(bytes[value.range])
    }

    /// Returns an array of strings, treating a single string as an array of one. Nil for any other value.
    package func strings(_ name: String) -> [[UInt8]]? {
        if let text = text(name) { return [text] }
        return elements(name) { scanner, value in value.kind == .string ? scanner.text(value) : nil }
    }

    /// Whether the member is `[]`, which is how PHP writes an empty object.
    package func isEmptyArray(_ name: String) -> Bool { strings(name)?.isEmpty == true }

    package func object(_ name: String) -> JSONMembers? {
        guard let value = self[name], value.kind == .object else { return nil }
        return try? JSONMembers(Array(bytes[value.range]), ignoresCase: ignoresCase)
    }

    /// Returns nil if the member is not an array of objects.
    package func objects(_ name: String) -> [JSONMembers]? {
        elements(name) { _, value in try? JSONMembers(Array(bytes[value.range]), ignoresCase: ignoresCase) }
    }

    /// Returns the elements of an array as they are written. Nil for any other value.
    package func valueTexts(_ name: String) -> [[UInt8]]? { elements(name) { _, value in Array(bytes[value.range]) } }

    private func elements<Element>(
        _ name: String,
        _ read: (JSONScanner, JSONValue) -> Element?
    ) -> [Element]? {
        guard let value = self[name], value.kind == .array else { return nil }
        return bytes.withUnsafeBytes { raw -> [Element]? in
            var scanner = JSONScanner(raw, from: value.range.lowerBound)
            var found: [Element] = []
            do throws(JSONError) {
                try scanner.enterArray()
                while try scanner.nextElement() {
                    let value = try scanner.value()
                    if value.kind == .null { continue }
                    guard let element = read(scanner, value) else { return nil }
                    found.append(element)
                }
            } catch {
                return nil
            }
            return found
        }
    }
}
