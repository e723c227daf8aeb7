/// A member's name that can be compared with literals: `switch name { case "channel": … }`.
@usableFromInline
package struct MemberName: Equatable {
    package let token: JSONValue
    @usableFromInline let bytes: UnsafeRawBufferPointer
    /// The name, if it differs from `bytes`.
    @usableFromInline private(set) var normalized: [UInt8]?

    /// - Parameter ignoresCase: the name is compared in lower case, as Go's and .NET's decoders do.
    package init(_ token: JSONValue, _ scanner: JSONScanner, ignoresCase: Bool) {
        self.token = token
        bytes = UnsafeRawBufferPointer(rebasing: scanner.base[token.content])
        guard token.isEscaped || ignoresCase && bytes.contains(where: MemberName.isCapital) else { return }
        normalized = scanner.text(token).map { ignoresCase && MemberName.isCapital($0) ? $0 | 0x20 : $0 }
    }

    private static func isCapital(_ byte: UInt8) -> Bool { byte &- UInt8(ascii: "A") < 26 }

    package var text: String { withBytes { String(decoding: $0, as: UTF8.self) } }

    package func renamed(_ name: String) -> MemberName {
        var copy = self
        copy.normalized = Array(name.utf8)
        return copy
    }

    @inlinable
    func withBytes<Result>(_ body: (UnsafeRawBufferPointer) -> Result) -> Result {
        normalized.map { $0.withUnsafeBytes(body) } ?? body(bytes)
    }

    @inlinable
    package var hash: Int {
        withBytes { raw in
            guard let first = raw.first, let last = raw.last else { return 0 }
            return raw.count &+ Int(first) &* 7 &+ Int(last) &* 31
        }
    }

    @usableFromInline
    package static func == (a: MemberName, b: MemberName) -> Bool {
        a.withBytes { left in b.withBytes { right in left.elementsEqual(right) } }
    }

    @inlinable @inline(__always)
    package static func ~= (literal: StaticString, name: MemberName) -> Bool {
        guard name.normalized == nil else {
            return name.withBytes {
                $0.elementsEqual(UnsafeRawBufferPointer(start: literal.utf8Start, count: literal.utf8CodeUnitCount))
            }
        }
        guard name.bytes.count == literal.utf8CodeUnitCount else { return false }
        for index in 0..<name.bytes.count where name.bytes[index] != literal.utf8Start[index] { return false }
        return true
    }
}
