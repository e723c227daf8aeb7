import Access
import ClientProtocol
import HTTP
import JSON
import Primitives
import Tokens
import WebSocket

extension Harness {
    /// The messages of all client protocols, and the bodies of the server APIs.
    static let jsonCommands = Harness("json-commands", literalsIn: ["Web/ClientProtocolTests"]) { input in
        let body = slice(of: input)
        var parsers: [() throws -> Void] = [
            { try readCommands(body, format: .json) },
            { _ = try EmulationRequest(body, format: .json) },
            { if case .invalid = try PlainMessage.decode(body).message { throw Refusal() } },
            { _ = try PusherCommand(decoding: input) },
            { _ = try PusherTrigger.decode(event: input) },
            { _ = try PusherTrigger.decode(batch: input) },
            { _ = try ServerAPI.decodeNamed(body) },
        ]
        for method in ServerMethod.allCases { parsers.append { _ = try ServerAPI.decode(method, body) } }
        try anyOf(parsers)
    }

    static let protobuf = Harness("protobuf", literalsIn: ["Web/ClientProtocolTests/ProtobufTests.swift"]) { input in
        let body = slice(of: input)
        try anyOf([
            { try readCommands(body, format: .protobuf) }, { _ = try EmulationRequest(body, format: .protobuf) },
        ])
    }

    /// The input serves as a filter in both formats, and as a tag.
    static let tagFilter = Harness("filter") {
        let tree = #"{"op":"or","nodes":[{"key":"a","cmp":"ct","val":"aab"},{"key":"n","cmp":"lte","val":"-1.50"}]}"#
        let list = #"{"op":"not","nodes":[{"key":"a","cmp":"nin","vals":["x","\u00e9"]}]}"#
        let protobuf: [UInt8] = [0x12, 1, 0x61, 0x1a, 2, 0x65, 0x78]
        return [Array(tree.utf8), Array(list.utf8), protobuf]
    } run: { input in
        var tags = Array(#"{"n":"-1.5","a":"#.utf8)
        JSONWriter.append(text: input[...], to: &tags)
        tags.append(UInt8(ascii: "}"))
        let formats: [ClientFormat] = [.json, .protobuf]
        let filters = formats.compactMap { try? TagFilter.read(slice(of: input), as: $0).get() }
        guard !filters.isEmpty else { throw Refusal() }
        for filter in filters {
            precondition(filter.cost <= TagFilter.maxCost, "a filter's cost is bounded")
            _ = filter.matches(MessageTags(tags[...]))
        }
    }

    /// A message is a part of its connection's buffer, so its indices do not start at 0.
    private static func slice(of input: [UInt8]) -> ArraySlice<UInt8> { ([0, 0, 0] + input)[3...] }

    private static func readCommands(_ frame: ArraySlice<UInt8>, format: ClientFormat) throws {
        var (decoder, isValid) = (ClientFrameDecoder(frame, format: format), true)
        while let command = try decoder.next() {
            switch command.method {
            case .invalid: isValid = false
            case .rpc(let method, let data): _ = try? BuiltInCall(method, data, limits: ClientProtocolLimits())
            case .publish where !command.publish.tags.isEmpty:
                precondition(command.publish.tags.withUnsafeBytes(PayloadForm.isJSON), "tags are stored as JSON")
            default: break
            }
        }
        guard isValid else { throw Refusal() }
    }

    static let webSocket = Harness("websocket") {
        let (text, key) = (Array(String(repeating: "héllo ", count: 40).utf8), MaskingKey(rawValue: 0x37fa_213d))
        func frame(_ opcode: Opcode, _ payload: ArraySlice<UInt8>, isFinal: Bool = true) -> [UInt8] {
            var out: [UInt8] = []
            FrameWriter.append(opcode, payload, isFinal: isFinal, mask: key, to: &out)
            return out
        }
        func messages(_ payload: [UInt8], flags: UInt8) -> [[UInt8]] {
            let fragments = [
                frame(.text, payload[..<2], isFinal: false), frame(.ping, [1]), frame(.continuation, payload[2...]),
            ]
            let all = [frame(.text, payload[...]), frame(.binary, payload[...]), Array(fragments.joined())]
            return all.map { [$0[0] | flags] + $0.dropFirst() }
        }
        guard let deflated = text.withUnsafeBytes(MessageDeflater().deflate) else { throw Refusal() }
        var close = frame(.pong, [])
        FrameWriter.appendClose(.normal, reason: "bye", mask: key, to: &close)
        return messages(text, flags: 0) + messages(deflated, flags: 0x40) + [close]
    } run: { input in
        let (inflater, limit) = (MessageInflater(), 16 << 10)
        try Pieces.compare(input) { (pieces, messages: inout [[UInt8]]) in
            var parser = FrameParser(role: .server, maxMessageSize: limit)
            parser.allowsDeflate = true
            try pieces.deliver { raw in
                var consumed = 0
                while let event = try parser.next(raw, consumed: &consumed) {
                    let message = try event.inflated(in: raw, by: inflater, limit: limit)
                    precondition(message.count <= limit, "no message exceeds the limit")
                    messages.append(message.payload(in: raw))
                }
                return (consumed, parser.bytesNeeded)
            }
        }
    }

    static let http = Harness(
        "http",
        literalsIn: ["HTTPRequest", "HTTPBody", "Handshake", "Deflate"].map { "Web/WebSocketTests/\($0)Tests.swift" }
    ) {
        let upgrade = [
            "GET /ws?token=a%20b HTTP/1.1", "Host: a", "Upgrade: websocket", "Connection: keep-alive, Upgrade",
            "Sec-WebSocket-Version: 13", "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==", "Sec-WebSocket-Protocol: a, b",
            "Sec-WebSocket-Extensions: permessage-deflate; server_max_window_bits=10; client_max_window_bits", "", "",
        ]
        let posts = [
            "POST /api HTTP/1.1", "Host: a", "Transfer-Encoding: chunked", "", "2;a=b", "{}", "0", "Sum: 1", "",
            "PUT /a HTTP/1.1", "Host: a", "Authorization: Bearer t", "Content-Length: 2", "", "{}",
        ]
        return [upgrade, posts].map { Array($0.joined(separator: "\r\n").utf8) }
    } run: { input in
        try Pieces.compare(input) { (pieces, parts: inout [[UInt8]]) in
            var parser = HTTPRequestParser()
            var spare = SpareHeads()
            var reader: HTTPBodyReader?
            try pieces.deliver { raw in
                var consumed = 0
                if reader == nil, let head = try parser.parse(.init(raw), reusing: &spare) {
                    _ = (try? head.path(), try? head.queryValue("token"), try? Handshake.evaluate(head))
                    _ = (head.isKeepAlive, head.credentials("Bearer"))
                    parts.append(Array(raw[..<head.byteCount]))
                    parser = HTTPRequestParser()
                    spare.keep(arrayOf: head)
                    consumed = head.byteCount + head.shortBodyCount
                    if head.hasBody {
                        if let body = head.shortBody {
                            parts.append(Array(body))
                        } else {
                            reader = HTTPBodyReader(head, limit: 4096)
                        }
                    }
                } else if let body = try reader?.read(.init(raw), consumed: &consumed) {
                    parts.append(body)
                    reader = nil
                }
                return (consumed, reader?.bytesNeeded ?? 1)
            }
        }
    }

    /// The input serves as a token, as a token's header, and as claims with a valid signature.
    static let jwt = Harness("jwt", literalsIn: ["Web/TokensTests/TokenKeysTests.swift"]) {
        let tokens = try JSONMembers(Fixtures.file("Web/TokensTests/Signed/tokens.json"))
        return tokens.names.compactMap(tokens.text)
    } run: { input in
        let keys = TokenKeys(try tokenRules.get(), areFetched: true)
        func verify(_ token: some Sequence<UInt8>) throws -> TokenClaims {
            try keys.verify(ArraySlice(token), at: 1_735_689_600_000)
        }
        precondition((try? verify(Base64.url.encode(input) + ".e30.AAAA".utf8)) == nil, "no header skips the signature")
        if let claims = try? verify(input) {
            precondition(claims.user.elementsEqual("ann".utf8), "only the samples are signed")
        } else {
            _ = try verify(TokenKeys.sign(input, secret: tokenSecret).utf8)
        }
    }

    private static let tokenSecret = "a secret for fuzzing"
    private static let tokenRules = Result {
        let file = String(decoding: try Fixtures.file("Web/TokensTests/Signed/keys.json"), as: UTF8.self)
        return try TokenRules(secret: tokenSecret, file: file, audience: "", issuer: "", roles: "realm_access.roles")
    }
}
