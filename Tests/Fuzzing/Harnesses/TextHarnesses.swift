import JSON
import TOML

extension Harness {
    static let json = Harness("json", literalsIn: ["Web/ClientProtocolTests/JSONScannerTests.swift"]) { input in
        _ = try? JSONMembers(input, ignoresCase: true)
        try input.withUnsafeBytes { raw in
            do throws(JSONError) {
                _ = try JSONScanner.validate(raw)
            } catch {
                _ = error.text(in: raw)
                throw error
            }
            var (scanner, copy) = (JSONScanner(raw), [UInt8]())
            try? walk(&scanner)
            JSONWriter.append(value: input[...], to: &copy)
            precondition(copy.withUnsafeBytes(PayloadForm.isJSON), "a valid value is passed on as a valid value")
        }
    }

    /// Reads a value member by member, and its strings and numbers in every way.
    private static func walk(_ scanner: inout JSONScanner) throws(JSONError) {
        switch try scanner.peek() {
        case UInt8(ascii: "{"):
            try scanner.enterObject()
            while let token = try scanner.nextMember() {
                let name = MemberName(token, scanner, ignoresCase: true)
                precondition(name.matches(name.text), "a name matches its own text")
                try walk(&scanner)
            }
        case UInt8(ascii: "["):
            try scanner.enterArray()
            while try scanner.nextElement() { try walk(&scanner) }
        default:
            let value = try scanner.value()
            _ = (scanner.unsigned(value), scanner.signed(value), scanner.boolean(value))
            if value.kind == .number { _ = JSONNumber(scanner.base[value.range]) }
            guard value.kind == .string else { return }
            let text = scanner.text(value)[...]
            var written: [UInt8] = []
            JSONWriter.append(text: text, to: &written)
            written.withUnsafeBytes { raw in
                var reader = JSONScanner(raw)
                precondition((try? reader.value()).map(reader.text)?[...] == text, "a string survives a round trip")
            }
        }
    }

    static let toml = Harness("toml", literalsIn: ["Foundations/TOMLTests"]) { input in
        do throws(TOMLSyntaxError) {
            _ = try TOMLNode.parse(String(decoding: input, as: UTF8.self))
        } catch {
            let lines = 1 + input.count { $0 == UInt8(ascii: "\n") }
            precondition((1...lines).contains(error.line) && error.column > 0, "an error is inside the document")
            throw error
        }
    }
}
