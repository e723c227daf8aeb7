import Testing

@testable import HTTP

@Suite("Searches in the bytes of a head")
struct ByteRunTests {
    @Test("a search finds a byte at every place, and none beyond the end of the run")
    func places() {
        for count in 0..<40 {
            for place in 0..<48 {
                var bytes = [UInt8](repeating: 0x61, count: 48)
                bytes[place] = 0x0D
                let found = bytes.withRun { all in
                    let run = all.part(0, count)
                    return [run.search(for: 0x0D, from: 0), run.searchForControl(from: 0), run.endOfToken(from: 0)]
                }
                #expect(found == Array(repeating: min(place, count), count: 3))
            }
        }
    }

    @Test("every byte is in the right class")
    func classes() {
        let token = ascii("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789!#$%&'*+-.^_`|~")
        for byte in UInt8.min...UInt8.max {
            let (tokenEnd, control) = [byte].withRun { ($0.endOfToken(from: 0), $0.searchForControl(from: 0)) }
            #expect((tokenEnd == 1) == token.contains(byte))
            #expect((control == 0) == (byte < 0x20 || byte == 0x7F))
        }
    }

    @Test("only the case of ASCII letters is ignored, at every place of every length")
    func comparisons() {
        func compare(_ left: [UInt8], _ right: [UInt8]) -> [Bool] {
            left.withRun { left in right.withRun { [left.equals($0), left.equalsIgnoringCase($0)] } }
        }
        for byte in UInt8.min...UInt8.max {
            let isLetter = Octet.lowercased(byte) == Octet.lowercased(byte ^ 0x20)
            #expect(compare([byte], [byte ^ 0x20]) == [false, isLetter])
        }
        for count in 0..<20 {
            let text = [UInt8](repeating: 0x61, count: count)
            #expect(compare(text, text) == [true, true] && compare(text, text + [0x61]) == [false, false])
            for place in text.indices {
                var (capital, other) = (text, text)
                (capital[place], other[place]) = (0x41, 0x62)
                #expect(compare(text, capital) == [false, true] && compare(text, other) == [false, false])
            }
        }
    }

    @Test("the first path or prefix that matches wins")
    func paths() {
        var table = PathTable()
        for path in ["/api", "/a/*", "/a/b", "/ws"] {
            table.append(String(path.prefix { $0 != "*" }), isPrefix: path.hasSuffix("*"))
        }
        let found = ["/api", "/api/", "/a/b", "/a/", "/a", "/ws", "/WS"].map { path in
            var parser = HTTPRequestParser()
            let head = ascii("GET \(path)?a HTTP/1.0\r\n\r\n").withUnsafeBytes { try? parser.parse($0) }
            return head.flatMap(table.firstMatch)
        }
        #expect(found == [0, nil, 1, 1, nil, 3, nil])
    }
}
