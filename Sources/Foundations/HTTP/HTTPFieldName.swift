/// The name of a field to look up. That of a literal is prepared by the compiler.
package struct HTTPFieldName: ExpressibleByStringLiteral {
    let text: ByteRun

    @inline(__always) init(_ text: ByteRun) { self.text = text }

    @inline(__always) package init(stringLiteral text: StaticString) { self.init(ByteRun(text)) }

    /// For a name that is only known at run time. It must not outlive the call.
    package static func lend<Result>(_ text: String, to body: (HTTPFieldName) -> Result) -> Result {
        text.withRun { body(HTTPFieldName($0)) }
    }

    /// One bit, which ignores case, and which few of the usual names share.
    @inline(__always) var signature: UInt64 { text.count == 0 ? 0 : 1 &<< (text.count &* 13 &+ Int(text[0] & 0x1F)) }
}
