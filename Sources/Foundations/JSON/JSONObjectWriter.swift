import Primitives

/// Writes the members of an object, with commas between them.
package struct JSONObjectWriter {
    var isFirst = true

    /// For an object that the caller has already opened.
    package init() {}

    /// Opens the object.
    package init(_ out: inout some ByteSink) { out.write(UInt8(ascii: "{")) }

    /// Writes the name (plain ASCII without quotes) and the colon. The value must follow.
    @inline(__always)
    package mutating func name(_ name: StaticString, _ out: inout some ByteSink) {
        separate(&out)
        out.write(UInt8(ascii: "\""))
        JSONWriter.append(literal: name, to: &out)
        out.write(UInt8(ascii: "\""))
        out.write(UInt8(ascii: ":"))
    }

    package mutating func name(text: ArraySlice<UInt8>, _ out: inout some ByteSink) {
        separate(&out)
        JSONWriter.append(text: text, to: &out)
        out.write(UInt8(ascii: ":"))
    }

    @inline(__always)
    mutating func separate(_ out: inout some ByteSink) {
        if !isFirst { out.write(UInt8(ascii: ",")) }
        isFirst = false
    }

    @inline(__always)
    package mutating func number(_ name: StaticString, _ value: UInt64, _ out: inout some ByteSink) {
        self.name(name, &out)
        JSONWriter.append(number: value, to: &out)
    }

    @inline(__always)
    package mutating func text(_ name: StaticString, _ value: ArraySlice<UInt8>, _ out: inout some ByteSink) {
        self.name(name, &out)
        JSONWriter.append(text: value, to: &out)
    }

    @inline(__always)
    package mutating func text(_ name: StaticString, _ value: String, _ out: inout some ByteSink) {
        self.name(name, &out)
        JSONWriter.append(text: value, to: &out)
    }

    @inline(__always)
    package mutating func value(_ name: StaticString, _ value: ArraySlice<UInt8>, _ out: inout some ByteSink) {
        self.name(name, &out)
        JSONWriter.append(value: value, to: &out)
    }

    @inline(__always)
    package mutating func boolean(_ name: StaticString, _ value: Bool, _ out: inout some ByteSink) {
        self.name(name, &out)
        JSONWriter.append(literal: value ? "true" : "false", to: &out)
    }

    package mutating func epoch(_ name: StaticString, _ value: UInt64, _ out: inout [UInt8]) {
        self.name(name, &out)
        out.write(UInt8(ascii: "\""))
        EpochText.append(value, to: &out)
        out.write(UInt8(ascii: "\""))
    }

    package func end(_ out: inout some ByteSink) { out.write(UInt8(ascii: "}")) }
}
