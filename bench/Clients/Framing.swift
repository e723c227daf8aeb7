import Glibc

/// Splits a server's byte stream into messages, without copies or allocations.
enum Framing {
    /// WebSocket frames (RFC 6455) from a server: unmasked, and never fragmented by the servers under test.
    case webSocket
    /// Complete RESP2 values.
    case resp
    /// Lines of the NATS client protocol. `MSG` includes its payload.
    case nats
    /// The head of an HTTP response, before the WebSocket frames or events.
    case httpHead
    /// HTTP responses with a `Content-Length`. The payload is the body.
    case httpResponse
    /// Server-sent events in HTTP chunks. Vencejo sends each event, and each id, in a chunk of its own.
    case events
}

/// The first message in a buffer: the range of its payload, and its total length.
struct Cut {
    var opcode: UInt8
    var payload: Range<Int>
    var length: Int
    /// True if the payload is compressed.
    var isDeflated = false

    /// Returns nil if the message is not complete. Throws if the bytes are not valid in this protocol.
    static func first(_ framing: Framing, in bytes: UnsafeRawBufferPointer) throws(BenchError) -> Cut? {
        switch framing {
        case .webSocket: try webSocket(bytes)
        case .resp: try respLength(bytes, from: 0, depth: 0).map { Cut(opcode: 1, payload: 0..<$0, length: $0) }
        case .nats: try nats(bytes)
        case .httpHead: httpHead(bytes)
        case .httpResponse: try httpResponse(bytes)
        case .events: try event(bytes)
        }
    }

    /// Parses `MSG subject sid size` and its payload. PING is returned with the opcode of a ping. INFO gets the opcode
    /// of a pong, which clients ignore.
    private static func nats(_ bytes: UnsafeRawBufferPointer) throws(BenchError) -> Cut? {
        guard let lineEnd = Scan.position(of: "\r\n", in: bytes, from: 0) else { return nil }
        let line = UnsafeRawBufferPointer(rebasing: bytes[..<lineEnd])
        guard line.starts(with: "MSG ".utf8) else {
            let opcode: UInt8 = line.starts(with: "PING".utf8) ? 9 : line.starts(with: "INFO".utf8) ? 10 : 1
            return Cut(opcode: opcode, payload: 0..<lineEnd, length: lineEnd + 2)
        }
        guard let last = line.lastIndex(of: UInt8(ascii: " ")),
            let size = Int(String(decoding: line[(last + 1)...], as: UTF8.self))
        else { throw BenchError("not a NATS message") }
        let start = lineEnd + 2
        guard bytes.count >= start + size + 2 else { return nil }
        return Cut(opcode: 1, payload: start..<(start + size), length: start + size + 2)
    }

    private static func webSocket(_ bytes: UnsafeRawBufferPointer) throws(BenchError) -> Cut? {
        guard bytes.count >= 2 else { return nil }
        var length = Int(bytes[1] & 0x7f)
        var header = 2
        guard bytes[1] & 0x80 == 0, bytes[0] & 0x30 == 0 else { throw BenchError("not a server's WebSocket frame") }
        if length == 126 {
            guard bytes.count >= 4 else { return nil }
            length = Int(bytes[2]) << 8 | Int(bytes[3])
            header = 4
        } else if length == 127 {
            guard bytes.count >= 10 else { return nil }
            let long = UInt64(bigEndian: bytes.loadUnaligned(fromByteOffset: 2, as: UInt64.self))
            guard long < 1 << 30 else { throw BenchError("a WebSocket frame of \(long) bytes") }
            length = Int(long)
            header = 10
        }
        guard bytes.count - header >= length else { return nil }
        return Cut(
            opcode: bytes[0] & 0x0f,
            payload: header..<(header + length),
            length: header + length,
            isDeflated: bytes[0] & 0x40 != 0
        )
    }

    /// Publications get the opcode of a text frame, named events that of a binary one, and the rest that of a pong.
    private static func event(_ bytes: UnsafeRawBufferPointer) throws(BenchError) -> Cut? {
        guard let lineEnd = Scan.position(of: "\r\n", in: bytes, from: 0) else { return nil }
        guard let size = Int(String(decoding: bytes[..<lineEnd], as: UTF8.self), radix: 16), size > 0 else {
            throw BenchError("the event stream has ended")
        }
        let start = lineEnd + 2
        guard bytes.count >= start + size + 2 else { return nil }
        let opcode: UInt8 = bytes[start] == UInt8(ascii: "d") ? 1 : bytes[start] == UInt8(ascii: "e") ? 2 : 10
        return Cut(opcode: opcode, payload: start..<(start + size), length: start + size + 2)
    }

    private static func httpHead(_ bytes: UnsafeRawBufferPointer) -> Cut? {
        guard let found = Scan.position(of: "\r\n\r\n", in: bytes, from: 0) else { return nil }
        let length = found + 4
        return Cut(opcode: 0, payload: 0..<length, length: length)
    }

    private static func httpResponse(_ bytes: UnsafeRawBufferPointer) throws(BenchError) -> Cut? {
        guard let start = httpHead(bytes)?.length else { return nil }
        let head: UnsafeRawBufferPointer = UnsafeRawBufferPointer(rebasing: bytes[..<start])
        guard let size = Scan.number(after: "Content-Length: ", in: head) else {
            throw BenchError("an HTTP response without a length")
        }
        guard size <= bytes.count - start else { return nil }
        return Cut(opcode: 1, payload: start..<(start + Int(size)), length: start + Int(size))
    }

    /// Returns the end of the value that starts at `start`.
    private static func respLength(
        _ bytes: UnsafeRawBufferPointer,
        from start: Int,
        depth: Int
    ) throws(BenchError) -> Int? {
        guard depth < 8 else { throw BenchError("RESP nested too deep") }
        guard start < bytes.count else { return nil }
        let type = bytes[start]
        switch type {
        case UInt8(ascii: "+"), UInt8(ascii: "-"), UInt8(ascii: ":"), UInt8(ascii: "$"), UInt8(ascii: "*"): break
        default: throw BenchError("not RESP: byte \(type)")
        }
        var at = start + 1
        var number = 0
        var isNegative = false
        while true {
            guard at < bytes.count else { return nil }
            let byte = bytes[at]
            if byte == 0x0d { break }
            if byte == UInt8(ascii: "-") {
                isNegative = true
            } else if number < 1 << 40 {
                number = number &* 10 &+ Int(byte &- 0x30)
            }
            at += 1
        }
        at += 2
        guard at <= bytes.count else { return nil }
        switch type {
        case UInt8(ascii: "$"):
            if isNegative { return at }
            return at + number + 2 <= bytes.count ? at + number + 2 : nil
        case UInt8(ascii: "*"):
            if isNegative { return at }
            for _ in 0..<number {
                guard let next = try respLength(bytes, from: at, depth: depth + 1) else { return nil }
                at = next
            }
            return at
        default: return at
        }
    }
}

/// Writes WebSocket frames of a client.
enum ClientFrame {
    /// A constant key. The server has to unmask the payload whatever the key is.
    private static let mask: (UInt8, UInt8, UInt8, UInt8) = (0x37, 0xfa, 0x21, 0x3d)

    /// Appends a masked frame with the given opcode (1 text, 9 ping, 10 pong).
    static func append(_ payload: UnsafeRawBufferPointer, opcode: UInt8 = 1, to out: inout [UInt8]) {
        out.append(0x80 | opcode)
        if payload.count < 126 {
            out.append(0x80 | UInt8(payload.count))
        } else if payload.count < 65536 {
            out.append(0x80 | 126)
            out.append(UInt8(payload.count >> 8))
            out.append(UInt8(payload.count & 0xff))
        } else {
            out.append(0x80 | 127)
            for shift in stride(from: 56, through: 0, by: -8) {
                out.append(UInt8(truncatingIfNeeded: payload.count >> shift))
            }
        }
        out.append(mask.0)
        out.append(mask.1)
        out.append(mask.2)
        out.append(mask.3)
        let key = [mask.0, mask.1, mask.2, mask.3]
        let start = out.count
        out.append(contentsOf: payload)
        out.withUnsafeMutableBytes { bytes in
            for index in 0..<payload.count { bytes[start + index] ^= key[index & 3] }
        }
    }

    static func append(_ text: String, opcode: UInt8 = 1, to out: inout [UInt8]) {
        var text = text
        text.withUTF8 { append(UnsafeRawBufferPointer($0), opcode: opcode, to: &out) }
    }
}
