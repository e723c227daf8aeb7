import Glibc
import Testing

/// An HTTP and WebSocket client with blocking calls and timeouts, so that a test sees each byte and each close.
package final class RawClient: RawSocket, @unchecked Sendable {
    private var held: [UInt8] = []

    package init(port: Int, receiveBuffer: Int32 = 0) throws {
        try super.init(port: port, receiveBuffer: receiveBuffer, readTimeout: 60, writeTimeout: 60)
    }

    /// Sends as much as the socket takes at once.
    package func sendWithoutWaiting(_ bytes: [UInt8]) -> Int {
        bytes.withUnsafeBytes {
            Glibc.send(descriptor, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL) | Int32(MSG_DONTWAIT))
        }
    }

    /// More bytes; empty at the end of the stream or after a minute of silence.
    package func read() -> [UInt8] { receive() ?? [] }

    /// There is something to read right now, or the stream has ended.
    package var hasInput: Bool {
        var byte: UInt8 = 0
        return !held.isEmpty || recv(descriptor, &byte, 1, Int32(MSG_PEEK) | Int32(MSG_DONTWAIT)) >= 0
    }

    /// Everything up to the end of the stream.
    package func readToEnd() -> [UInt8] {
        defer { held = [] }
        return held + receiveAll()
    }

    /// One HTTP response: the status and the body.
    package func response() -> (status: Int, body: String, head: String) {
        while true {
            if let end = held.firstRange(of: Array("\r\n\r\n".utf8)) {
                let head = String(decoding: held[..<end.lowerBound], as: UTF8.self)
                var length = 0
                for line in head.split(separator: "\r\n") where line.lowercased().hasPrefix("content-length:") {
                    length = Int(line.drop { $0 != ":" }.dropFirst().drop { $0 == " " }) ?? 0
                }
                let start = end.upperBound
                if held.count >= start + length {
                    let body = String(decoding: held[start..<(start + length)], as: UTF8.self)
                    held.removeFirst(start + length)
                    return (Int(head.dropFirst(9).prefix(3)) ?? 0, body, head)
                }
            }
            let more = read()
            if more.isEmpty { return (0, "", String(decoding: held, as: UTF8.self)) }
            held += more
        }
    }

    /// Upgrades; returns the status.
    package func upgrade(_ path: String, host: String = "x", headers: String = "") -> Int {
        send(
            "GET \(path) HTTP/1.1\r\nHost: \(host)\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
                + "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 13\r\n\(headers)\r\n"
        )
        return response().status
    }

    package enum Frame: Equatable, Sendable {
        case text(String)
        case binary([UInt8])
        /// A compressed frame with any opcode.
        case deflated([UInt8])
        case ping
        case pong
        case close(Int)
        case end
    }

    package static func frame(_ text: String, opcode: UInt8 = 1) -> [UInt8] { frame(Array(text.utf8), opcode: opcode) }

    /// `opcode` may have the bit for compression, 0x40.
    package static func frame(_ payload: [UInt8], opcode: UInt8) -> [UInt8] {
        var out: [UInt8] = [0x80 | opcode]
        if payload.count <= 125 {
            out.append(0x80 | UInt8(payload.count))
        } else if payload.count <= 0xFFFF {
            out += [0x80 | 126, UInt8(payload.count >> 8), UInt8(payload.count & 255)]
        } else {
            out.append(0x80 | 127)
            for shift in stride(from: 56, through: 0, by: -8) { out.append(UInt8(payload.count >> shift & 255)) }
        }
        let key: [UInt8] = [1, 2, 3, 4]
        out += key
        for (index, byte) in payload.enumerated() { out.append(byte ^ key[index % 4]) }
        return out
    }

    @discardableResult
    package func say(_ text: String) -> Bool { send(RawClient.frame(text)) }

    /// The next frame of the server.
    package func frame() -> Frame {
        while true {
            if let (frame, used) = parse() {
                held.removeFirst(used)
                return frame
            }
            let more = read()
            if more.isEmpty { return .end }
            held += more
        }
    }

    private func parse() -> (Frame, Int)? {
        guard held.count >= 2 else { return nil }
        var length = Int(held[1] & 127)
        var start = 2
        if length == 126 {
            guard held.count >= 4 else { return nil }
            length = Int(held[2]) << 8 | Int(held[3])
            start = 4
        } else if length == 127 {
            guard held.count >= 10 else { return nil }
            length = held[2..<10].reduce(0) { $0 << 8 | Int($1) }
            start = 10
        }
        guard held.count >= start + length else { return nil }
        let payload = held[start..<(start + length)]
        // The server sends only whole, unmasked messages, and its text is UTF-8.
        let isText = held[0] == 0x81
        if held[0] & 0xB0 != 0x80 || held[1] >= 0x80 || isText && String(validating: payload, as: UTF8.self) == nil {
            Issue.record("an invalid frame from the server: \(Array(held.prefix(40)))")
        }
        let frame: Frame =
            switch held[0] & 0x4F {
            case 0x40...: .deflated(Array(payload))
            case 2: .binary(Array(payload))
            case 8: .close(payload.count >= 2 ? Int(payload.first!) << 8 | Int(payload.dropFirst().first!) : 1005)
            case 9: .ping
            case 10: .pong
            default: .text(String(decoding: payload, as: UTF8.self))
            }
        return (frame, start + length)
    }

    /// The next text frame; nil when something else comes.
    package func text() -> String? {
        if case .text(let text) = frame() { return text }
        return nil
    }

    /// Upgrades and connects by the Centrifugo protocol; returns the connect reply.
    package func connect(_ query: String = "") -> String {
        guard upgrade("/connection/websocket" + query) == 101 else { return "" }
        say(#"{"id":1,"connect":{}}"#)
        return text() ?? ""
    }

    /// Sends a command and returns the reply to it, skipping pushes.
    package func ask(_ command: String, id: Int) -> String {
        say(command)
        while let text = text() {
            if text.hasPrefix("{\"id\":\(id),") { return text }
        }
        return ""
    }
}
