/// The encodings in which a client of the Centrifugo protocol can receive messages.
enum Encoding: String, CaseIterable, Sendable {
    case json
    /// JSON in compressed frames (permessage-deflate).
    case jsonDeflate = "json-deflate"
    case protobuf
    case protobufDeflate = "protobuf-deflate"

    var isProtobuf: Bool { self == .protobuf || self == .protobufDeflate }
    var isDeflated: Bool { self == .jsonDeflate || self == .protobufDeflate }

    /// The headers that request the encoding in the opening handshake.
    var headers: String {
        (isProtobuf ? "Sec-WebSocket-Protocol: centrifuge-protobuf\r\n" : "")
            + (isDeflated ? "Sec-WebSocket-Extensions: permessage-deflate\r\n" : "")
    }

    /// Appends the empty command, which answers a ping.
    func appendPong(to out: inout [UInt8]) {
        if isProtobuf {
            ClientFrame.append("\0", opcode: 2, to: &out)
        } else {
            ClientFrame.append("{}", to: &out)
        }
    }

    func appendConnect(to out: inout [UInt8]) {
        if isProtobuf {
            appendCommand(1, field: 4, text: "bench", in: 4, to: &out)
        } else {
            ClientFrame.append("{\"id\":1,\"connect\":{\"name\":\"bench\"}}", to: &out)
        }
    }

    /// Appends a command of `client.proto` with one string in one field. All parts must be shorter than 128 bytes.
    func appendCommand(_ id: UInt8, field: UInt8, text: String, in inner: UInt8, to out: inout [UInt8]) {
        let request = [inner << 3 | 2, UInt8(text.utf8.count)] + Array(text.utf8)
        let command = [1 << 3, id, field << 3 | 2, UInt8(request.count)] + request
        ([UInt8(command.count)] + command).withUnsafeBytes { ClientFrame.append($0, opcode: 2, to: &out) }
    }

    func isConnectReply(_ payload: UnsafeRawBufferPointer) -> Bool {
        isProtobuf ? Self.replyField(payload) == 5 : Scan.contains("\"connect\":", in: payload)
    }

    func isSubscribeReply(_ payload: UnsafeRawBufferPointer) -> Bool {
        isProtobuf ? Self.replyField(payload) == 6 : Scan.contains("\"subscribe\":", in: payload)
    }

    /// Returns the field of a `Reply` after its one-byte id. Nil for pushes, which have no id.
    private static func replyField(_ payload: UnsafeRawBufferPointer) -> UInt8? {
        guard let start = payload.firstIndex(where: { $0 < 0x80 }), start + 3 < payload.count,
            payload[start + 1] == 1 << 3
        else { return nil }
        return payload[start + 3] >> 3
    }
}
