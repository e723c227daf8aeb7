import ClientProtocol
import Primitives
import WebSocket

/// How a transport delimits the server's messages.
enum Framing: Hashable {
    /// The layout of an endless HTTP response.
    enum Layout: Hashable {
        /// One line per JSON message. Protobuf messages start with their length.
        case lines
        /// Each message is one line, and becomes the data of a server-sent event.
        case events
        /// Server-sent events that the protocol writes in full.
        case verbatim
        /// Like `events`, for a client that sends no commands. Its events are bare pushes, and so is the connect reply.
        case pushes

        var transportName: String { self == .lines ? "http_stream" : self == .pushes ? "uni_sse" : "sse" }
    }

    /// With `windowBits`, publications may be compressed.
    case webSocket(windowBits: Int?)
    /// HTTP/1.0 has no chunks. Its response ends with the connection.
    case http(Layout, isChunked: Bool)

    var isWebSocket: Bool { if case .webSocket = self { true } else { false } }
    var isUnidirectional: Bool { if case .http(.pushes, _) = self { true } else { false } }

    /// The name that backends and operators see.
    var transportName: String {
        switch self {
        case .webSocket: "websocket"
        case .http(let layout, _): layout.transportName
        }
    }

    /// Returns the message that `body` writes as it goes over the wire. Empty if `body` writes nothing.
    func frame(_ format: ClientFormat, expecting size: Int, _ body: (inout ByteWriter) -> Void) -> [UInt8] {
        switch self {
        case .webSocket: FrameWriter.frame(format == .json ? .text : .binary, expecting: size, body)
        case .http(let layout, let isChunked): Framing.part(format, layout, isChunked: isChunked, expecting: size, body)
        }
    }

    @inline(never)
    private static func part(
        _ format: ClientFormat,
        _ layout: Layout,
        isChunked: Bool,
        expecting size: Int,
        _ body: (inout ByteWriter) -> Void
    ) -> [UInt8] {
        var out: [UInt8] = []
        out.reserveCapacity(size + 72)
        out.write(body)
        guard !out.isEmpty else { return [] }
        switch layout {
        case .lines where format == .json:
            escapeNonASCII(in: &out)
            out.append(UInt8(ascii: "\n"))
        case .events: enclose(&out, "data: ", "\n\n")
        case .pushes:
            UnidirectionalEndpoint.unwrap(&out)
            enclose(&out, "data: ", "\n\n")
        case .lines, .verbatim: break
        }
        if isChunked { enclose(&out, String(out.count, radix: 16) + "\r\n", "\r\n") }
        return out
    }

    /// Returns the last bytes of a connection that the server closes.
    func trailer(for disconnect: Disconnect) -> [UInt8] {
        var out: [UInt8] = []
        switch self {
        case .webSocket: FrameWriter.appendClose(CloseCode(disconnect.code), reason: disconnect.reason, to: &out)
        case .http(_, let isChunked): if isChunked { out += "0\r\n\r\n".utf8 }
        }
        return out
    }

    private static func enclose(_ bytes: inout [UInt8], _ prefix: String, _ suffix: String) {
        bytes.insert(contentsOf: prefix.utf8, at: 0)
        bytes += suffix.utf8
    }

    /// centrifuge-js decodes each read of a stream on its own, which garbles a character that spans two reads. In JSON,
    /// such characters only occur in strings, where an escape means the same.
    private static func escapeNonASCII(in json: inout [UInt8]) {
        guard let first = json.firstIndex(where: { $0 >= 0x80 }) else { return }
        let rest = String(decoding: json[first...], as: UTF8.self)
        let digits: StaticString = "0123456789abcdef"
        json.removeSubrange(first...)
        for unit in rest.utf16 {
            if unit < 0x80 {
                json.append(UInt8(unit))
            } else {
                json += #"\u"#.utf8
                for index in 0..<4 { json.append(digits.utf8Start[Int(unit) >> (12 - 4 * index) & 15]) }
            }
        }
    }
}
