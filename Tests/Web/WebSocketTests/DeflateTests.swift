import Primitives
import TestKit
import Testing

@testable import HTTP
@testable import WebSocket

@Suite("permessage-deflate (RFC 7692)")
struct DeflateTests {
    private static let plain = "permessage-deflate; server_no_context_takeover; client_no_context_takeover"

    @Test(
        "the first offer that can be met is answered, malformed ones are declined",
        arguments: [
            ("permessage-deflate", plain),
            ("permessage-deflate; client_max_window_bits", plain),
            ("Permessage-Deflate ; client_max_window_bits = 12 ; server_no_context_takeover", plain),
            ("permessage-deflate; server_max_window_bits=15", plain + "; server_max_window_bits=15"),
            ("x-other, permessage-deflate; server_max_window_bits=8, permessage-deflate", plain),
            ("permessage-deflate; server_max_window_bits=10", plain + "; server_max_window_bits=10"),
            ("permessage-deflate; server_max_window_bits=8", nil),
            ("permessage-deflate; server_max_window_bits", nil),
            ("permessage-deflate; client_max_window_bits=7", nil),
            ("permessage-deflate; client_max_window_bits=16", nil),
            ("permessage-deflate; client_max_window_bits=x", nil),
            ("permessage-deflate; server_no_context_takeover=1", nil),
            ("permessage-deflate; client_no_context_takeover; client_no_context_takeover", nil),
            ("permessage-deflate; mystery", nil),
            ("permessage-deflate; server_max_window_bits=9", plain + "; server_max_window_bits=9"),
            ("permessage-deflate; server_max_window_bits=16", nil),
            ("permessage-deflate; client_max_window_bits=8", plain),
            ("permessage-deflate; client_max_window_bits=15", plain),
            ("permessage-deflate;", nil),
            ("x-webkit-deflate-frame", nil),
        ] as [(String, String?)]
    )
    func negotiation(offer: String, answer: String?) {
        let offers = Array(offer.utf8).split(separator: UInt8(ascii: ","))
        #expect(PermessageDeflate.accept(oneOf: offers.map(Octet.trimmed))?.answer == answer)
    }

    /// Parses a client's bytes as a server that has negotiated compression.
    private func read(_ bytes: [UInt8], limit: Int = 1 << 16) throws(WebSocketError) -> [String] {
        var parser = FrameParser(role: .server, maxMessageSize: limit)
        parser.allowsDeflate = true
        let inflater = MessageInflater()
        var bytes = bytes
        var messages: [String] = []
        let outcome = bytes.withUnsafeMutableBytes { raw -> Result<Void, WebSocketError> in
            do throws(WebSocketError) {
                var consumed = 0
                while let event = try parser.next(raw, consumed: &consumed) {
                    let message = try event.inflated(in: raw, by: inflater, limit: limit)
                    messages.append(String(decoding: message.payload(in: raw), as: UTF8.self))
                }
                return .success(())
            } catch {
                return .failure(error)
            }
        }
        try outcome.get()
        return messages
    }

    @Test("the examples of RFC 7692, section 7.2.3, are read")
    func examples() throws {
        let hello: [UInt8] = [0xF2, 0x48, 0xCD, 0xC9, 0xC9, 0x07, 0x00]
        #expect(try read(frame(0xC1, hello)) == ["Hello"])
        let pieces = frame(0x41, Array(hello[..<3])) + frame(0x89, ascii("?")) + frame(0x80, Array(hello[3...]))
        #expect(try read(pieces) == ["?", "Hello"])
        // Not compressed, a last block, and two blocks.
        #expect(try read(frame(0xC1, [0x00, 0x05, 0x00, 0xFA, 0xFF] + ascii("Hello") + [0x00])) == ["Hello"])
        #expect(try read(frame(0xC1, [0xF3, 0x48, 0xCD, 0xC9, 0xC9, 0x07, 0x00, 0x00])) == ["Hello"])
        let blocks: [UInt8] = [0xF2, 0x48, 0x05, 0x00, 0x00, 0x00, 0xFF, 0xFF, 0xCA, 0xC9, 0xC9, 0x07, 0x00]
        #expect(try read(frame(0xC1, blocks)) == ["Hello"])
        // Compressed and plain messages may alternate.
        #expect(try read(frame(0x81, ascii("a")) + frame(0xC1, hello) + frame(0x81, [])) == ["a", "Hello", ""])
    }

    @Test("RSV1 is an error unless negotiated, on control frames and on continuations")
    func reservedBit() {
        let hello: [UInt8] = [0xF2, 0x48, 0xCD, 0xC9, 0xC9, 0x07, 0x00]
        #expect(parse(frame(0xC1, hello)).error == .reservedBits(4))
        #expect(throws: WebSocketError.reservedBits(4)) { try read(frame(0xC9, [])) }
        #expect(throws: WebSocketError.reservedBits(4)) { try read(frame(0x41, hello) + frame(0xC0, [])) }
        #expect(throws: WebSocketError.reservedBits(6)) { try read(frame(0xE1, hello)) }
    }

    @Test("deflated messages round-trip, and incompressible ones are left as they are")
    func roundTrip() throws {
        let deflater = MessageDeflater()
        var random = Xoshiro256(seed: 7)
        let words = (0..<40).map { "word\($0 * 7919)" }
        for size in [16, 100, 300, 5000, 200_000] {
            var text = ""
            while text.utf8.count < size { text += words[Int(random.below(40))] + " " }
            var plain: [UInt8] = []
            FrameWriter.append(.text, Array(text.utf8), to: &plain)
            guard let packed = plain.withUnsafeBytes({ FrameWriter.deflated($0, by: deflater) }) else {
                #expect(size <= 300)
                continue
            }
            #expect(packed.count < plain.count * 7 / 8 + 14)
            // A client reads it, without a mask.
            var parser = FrameParser(role: .client, maxMessageSize: 1 << 20)
            parser.allowsDeflate = true
            var bytes = packed
            let read = bytes.withUnsafeMutableBytes { raw -> [UInt8]? in
                var consumed = 0
                let event = try? parser.next(raw, consumed: &consumed)
                return try? event?.inflated(in: raw, by: MessageInflater(), limit: 1 << 20).payload(in: raw)
            }
            #expect(read == Array(text.utf8))
        }
        let repetitive = Array(repeatElement(Array(#"{"user":"somebody","text":"hello"}"#.utf8), count: 100).joined())
        let small = try #require(repetitive.withUnsafeBytes { deflater.deflate($0) })
        #expect(small.count * 5 < repetitive.count, "more than 80 % saved")
        let noise = (0..<5000).map { _ in UInt8(truncatingIfNeeded: random.next()) }
        #expect(noise.withUnsafeBytes { deflater.deflate($0) } == nil)
        #expect(
            repetitive.withUnsafeBytes { deflater.deflate($0) } == small,
            "each message is compressed independently"
        )
    }

    @Test("a message that inflates beyond the limit is refused without allocating the memory")
    func bomb() throws {
        let deflater = MessageDeflater(level: 9)
        let zeros = [UInt8](repeating: UInt8(ascii: "0"), count: 50 << 20)
        let packed = try #require(zeros.withUnsafeBytes { deflater.deflate($0) })
        #expect(packed.count < 1 << 16)
        #expect(throws: WebSocketError.messageTooBig(length: 65537, limit: 65536)) { try read(frame(0xC1, packed)) }
        let limit = [UInt8](repeating: UInt8(ascii: "0"), count: 65536)
        let fitting = try #require(limit.withUnsafeBytes { deflater.deflate($0) })
        #expect(try read(frame(0xC1, fitting)).map(\.utf8.count) == [65536])
    }

    @Test("an invalid deflate stream or invalid text closes the connection with 1007")
    func hostile() throws {
        #expect(throws: WebSocketError.invalidCompression) { try read(frame(0xC1, [0xFF, 0xFF, 0xFF, 0xFF])) }
        #expect(WebSocketError.invalidCompression.closeCode == .invalidPayload)
        let deflater = MessageDeflater()
        let binary = [UInt8](repeating: 0xFE, count: 500)
        let packed = try #require(binary.withUnsafeBytes { deflater.deflate($0) })
        #expect(throws: WebSocketError.invalidText) { try read(frame(0xC1, packed)) }
        var random = Xoshiro256(seed: 3)
        for _ in 0..<Effort.of(4000, thorough: 20_000) {
            let noise = (0..<Int(random.below(40))).map { _ in UInt8(truncatingIfNeeded: random.next()) }
            // Any input must terminate.
            _ = try? read(frame(0xC2, noise), limit: 4096)
        }
    }
    @Test("a frame of empty blocks costs no more than its size")
    func emptyBlocks() throws {
        let blocks = [[UInt8]](repeating: [0x03, 0x00], count: 500_000).flatMap { $0 }
        let clock = ContinuousClock()
        let time = try clock.measure {
            let message = try blocks.withUnsafeBytes { try MessageInflater().inflate($0, limit: 16 << 20) }
            #expect(message.isEmpty)
        }
        // Clearing the buffer again for each block would take minutes.
        #expect(time < .seconds(20))
    }

    @Test("a truncated message is refused, and one that ends with a final block is complete")
    func cutOff() throws {
        let inflater = MessageInflater()
        func inflate(_ bytes: [UInt8]) throws -> String {
            String(decoding: try bytes.withUnsafeBytes { try inflater.inflate($0, limit: 100) }, as: UTF8.self)
        }
        // RFC 7692, 7.2.3: a flushed block, and last blocks with and without the empty one after them.
        #expect(try inflate([0xF2, 0x48, 0xCD, 0xC9, 0xC9, 0x07, 0x00]) == "Hello")
        #expect(try inflate([0xF3, 0x48, 0xCD, 0xC9, 0xC9, 0x07, 0x00, 0x00]) == "Hello")
        #expect(try inflate([0xF3, 0x48, 0xCD, 0xC9, 0xC9, 0x07, 0x00]) == "Hello")
        #expect(try inflate([0x00]) == "" && inflate([]) == "")
        for length in 1..<6 {
            #expect(throws: WebSocketError.invalidCompression) {
                try inflate(Array([0xF2, 0x48, 0xCD, 0xC9, 0xC9, 0x07, 0x00].prefix(length)))
            }
        }
    }

    @Test("a message of the maximum size is accepted even if compression makes it larger")
    func incompressible() throws {
        let message = String(repeating: "a", count: 4096)
        // One stored block, which zlib emits for incompressible data; the tail follows.
        let stored = [0x00, 0x00, 0x10, 0xFF, 0xEF] + ascii(message) + [0x00]
        #expect(try read(frame(0xC1, stored), limit: 4096) == [message])
        let fragments: [UInt8] = frame(0x41, []) + frame(0x80, stored)
        #expect(try read(fragments, limit: 4096) == [message])
        #expect(throws: WebSocketError.messageTooBig(length: 4177, limit: 4096)) {
            try read(frame(0xC1, [UInt8](repeating: 0, count: 4177)), limit: 4096)
        }
        #expect(throws: WebSocketError.messageTooBig(length: 4096, limit: 4095)) {
            try read(frame(0xC1, stored), limit: 4095)
        }
    }

    @Test("messages are compressed from 128 bytes on, and only those are counted")
    func figures() {
        let deflater = MessageDeflater()
        var packed = 0
        for size in [127, 128, 200] {
            let bytes: [UInt8]? = [UInt8](repeating: 97, count: size).withUnsafeBytes { deflater.deflate($0) }
            packed += bytes?.count ?? 0
        }
        #expect(deflater.plainBytes == 328 && deflater.deflatedBytes == UInt64(packed))
    }
}
