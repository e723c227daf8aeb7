import Glibc

/// A client with blocking calls on a socket of its own; shows replies as short text.
package final class RESPClient: @unchecked Sendable {
    package let socket: RawSocket
    /// Shows bytes that are not ASCII as `\x80`, so that different strings look different.
    package var showsBytes = false
    private var input: [UInt8] = []
    private var position = 0
    /// The connection is open, but the last read timed out.
    private var hasWaited = false

    package init(_ port: Int, receiveBuffer: Int32 = 0) throws {
        socket = try RawSocket(port: port, receiveBuffer: receiveBuffer, readTimeout: 30, writeTimeout: 30)
        socket.set(TCP_NODELAY, to: Int32(1), level: Int32(IPPROTO_TCP))
    }

    // MARK: Sending

    package func raw(_ bytes: [UInt8]) { socket.send(bytes) }

    package func raw(_ text: String) { raw(Array(text.utf8)) }

    package static func encoded(_ arguments: [[UInt8]]) -> [UInt8] {
        var bytes = Array("*\(arguments.count)\r\n".utf8)
        for argument in arguments { bytes += Array("$\(argument.count)\r\n".utf8) + argument + [13, 10] }
        return bytes
    }

    package static func encoded(commands: [[String]]) -> [UInt8] {
        commands.flatMap { words in encoded(words.map { Array($0.utf8) }) }
    }

    /// Sends space-separated arguments. Quoting is not supported.
    package func send(_ line: String) {
        raw(RESPClient.encoded(line.split(separator: " ").map { Array($0.utf8) }))
    }

    package func send(_ arguments: [[UInt8]]) { raw(RESPClient.encoded(arguments)) }

    /// A command and its reply.
    package func callAsFunction(_ line: String) -> String {
        send(line)
        return reply()
    }

    package func call(_ arguments: [[UInt8]]) -> String {
        send(arguments)
        return reply()
    }

    /// A command whose reply is a bulk string of any bytes.
    package func bulk(_ line: String) -> [UInt8]? {
        send(line)
        guard byte() == UInt8(ascii: "$"), let count = self.line().flatMap({ Int($0) }), count >= 0 else { return nil }
        return bytes(count)
    }

    // MARK: Receiving

    private func more() -> Bool {
        if position > 0 {
            input.removeFirst(position)
            position = 0
        }
        let bytes = socket.receive()
        hasWaited = bytes == nil && errno == EAGAIN
        input += bytes ?? []
        return bytes?.isEmpty == false
    }

    private func byte() -> UInt8? {
        while position >= input.count { if !more() { return nil } }
        defer { position += 1 }
        return input[position]
    }

    private func line() -> String? {
        var bytes: [UInt8] = []
        while let next = byte() {
            if next == 13 {
                _ = byte()
                return String(decoding: bytes, as: UTF8.self)
            }
            bytes.append(next)
        }
        return nil
    }

    private func bytes(_ count: Int) -> [UInt8]? {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(count)
        while bytes.count < count {
            guard let next = byte() else { return nil }
            bytes.append(next)
        }
        _ = byte()
        _ = byte()
        return bytes
    }

    /// `OK`, `-ERR …`, `:1`, `text`, `nil`, `[a b]`, `{k v}`, `~[a]`, `>[a b]`, `,1.5`; `end` if the connection is
    /// closed; `silence` after a timeout.
    package func reply() -> String {
        guard let kind = byte(), let head = line() else { return hasWaited ? "silence" : "end" }
        switch kind {
        case UInt8(ascii: "+"): return head
        case UInt8(ascii: "-"): return "-" + head
        case UInt8(ascii: ":"): return ":" + head
        case UInt8(ascii: ","): return "," + head
        case UInt8(ascii: "_"): return "nil"
        case UInt8(ascii: "#"): return "#" + head
        case UInt8(ascii: "$"), UInt8(ascii: "="):
            guard let count = Int(head), count >= 0 else { return "nil" }
            return bytes(count).map(text) ?? "end"
        case UInt8(ascii: "*"): return aggregate(head, 1, "[", "]")
        case UInt8(ascii: "~"): return aggregate(head, 1, "~[", "]")
        case UInt8(ascii: ">"): return aggregate(head, 1, ">[", "]")
        case UInt8(ascii: "%"): return aggregate(head, 2, "{", "}")
        default: return "?\(kind)"
        }
    }

    private func text(_ bytes: [UInt8]) -> String {
        guard showsBytes, bytes.contains(where: { $0 > 126 }) else { return String(decoding: bytes, as: UTF8.self) }
        return bytes.map { $0 < 127 ? String(UnicodeScalar($0)) : "\\x" + String($0, radix: 16) }.joined()
    }

    private func aggregate(_ head: String, _ factor: Int, _ open: String, _ close: String) -> String {
        guard let count = Int(head), count >= 0 else { return "nil" }
        var parts: [String] = []
        for _ in 0..<(count * factor) { parts.append(reply()) }
        return open + parts.joined(separator: " ") + close
    }

    /// No input is available right now.
    package var isSilent: Bool {
        guard position >= input.count else { return false }
        var one: UInt8 = 0
        return recv(socket.descriptor, &one, 1, Int32(MSG_PEEK) | Int32(MSG_DONTWAIT)) < 0
    }
}
