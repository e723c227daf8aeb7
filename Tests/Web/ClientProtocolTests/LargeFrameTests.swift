import Testing

@testable import ClientProtocol

/// Frames that are larger than one command may be.
@Suite struct LargeFrameTests {
    private static let limits = {
        var limits = ClientProtocolLimits()
        (limits.command, limits.roomBytes, limits.positions) = (100, 40_000, 1000)
        return limits
    }()

    private func decode(_ frame: [UInt8], as format: ClientFormat = .json, limits: ClientProtocolLimits = limits)
        throws(ClientFrameError) -> [ClientCommand]
    {
        var (decoder, commands) = (ClientFrameDecoder(frame[...], format: format, limits: limits), [ClientCommand]())
        while let command = try decoder.next() { commands.append(command) }
        return commands
    }

    private func json(_ lines: [String]) -> [UInt8] { Array(lines.joined(separator: "\n").utf8) }

    private func delimited(_ bytes: [UInt8]) -> [UInt8] {
        var (length, prefix) = (bytes.count, [UInt8]())
        while length >= 128 {
            prefix.append(UInt8(length & 127 | 128))
            length >>= 7
        }
        return prefix + [UInt8(length)] + bytes
    }

    private func field(_ number: UInt8, _ bytes: some Sequence<UInt8>) -> [UInt8] {
        [number << 3 | 2] + delimited(Array(bytes))
    }

    /// A Protobuf command with the id 1.
    private func command(_ method: UInt8, _ fields: [UInt8]) -> [UInt8] { delimited([8, 1] + field(method, fields)) }

    private func publish(ofBytes count: Int) -> String {
        #"{"id":1,"publish":{"channel":"a","data":\#(String(repeating: "7", count: count - 42))}}"#
    }

    @Test("a large frame has the same commands as a small one, even broken ones and those over several lines")
    func sameCommands() throws {
        let odd = ["{}", #"{"id":2,"rpc":{"data":NaN}}"#, "{\n\"id\": 3,\n\"ping\":\n{}\n}{}", #"{"id":4,"id":4}"#, ""]
        let frame = json(odd + [publish(ofBytes: 100), publish(ofBytes: 100), " "])
        let commands = try decode(frame)
        #expect(commands.count == 7)
        #expect(commands == (try decode(frame, limits: ClientProtocolLimits())))
    }

    @Test("the limit holds exactly for each command", arguments: [0, 1])
    func limit(excess: Int) {
        let text = json(["{}", publish(ofBytes: 100 + excess), "{}"])
        let binary = [0] + command(7, field(1, "a".utf8) + field(2, repeatElement(55, count: 91 + excess))) + [0]
        for (frame, format) in [(text, ClientFormat.json), (binary, .protobuf)] {
            let count = Result { () throws(ClientFrameError) in try decode(frame, as: format).count }
            #expect(count == (excess == 0 ? .success(3) : .failure(.tooLarge(limit: 100))), "\(format)")
        }
    }

    @Test("a connection's token and positions have an allowance of their own, which nothing else can use")
    func rooms() throws {
        func connect(rooms: Int, token: Int = 9000, data: Int = 1) -> [([UInt8], ClientFormat)] {
            let (token, data) = (String(repeating: "t", count: token), String(repeating: "7", count: data))
            let subs = (0..<rooms).map { #""r\#($0)":{"recover":true}"# }.joined(separator: ",")
            let entries = (0..<rooms).flatMap { field(3, field(1, "r\($0)".utf8) + field(2, [24, 1])) }
            return [
                (json([#"{"id":1,"connect":{"token":"\#(token)","data":\#(data),"subs":{\#(subs)}}}"#]), .json),
                (command(4, field(1, token.utf8) + field(2, data.utf8) + entries), .protobuf),
            ]
        }
        for (frame, format) in connect(rooms: 1000) {
            let method = try decode(frame, as: format).first?.method
            let positions =
                if case .connect(let request)? = method { request.subscriptions } else { [SubscribeRequest]() }
            #expect(positions.count { $0.recover } == 1000, "\(format)")
        }
        for (frame, format) in connect(rooms: 1, data: 100) + connect(rooms: 1, token: 40_100) {
            #expect(throws: ClientFrameError.tooLarge(limit: 100)) { try decode(frame, as: format) }
        }
        for (frame, format) in connect(rooms: 1001) {
            if case .connect? = try? decode(frame, as: format).first?.method { Issue.record("\(format)") }
        }
        let token = String(repeating: "t", count: 9000)
        let refreshes = try decode(json([#"{"id":1,"refresh":{"token":"\#(token)"}}"#]))
        #expect(refreshes == (try decode(command(14, field(1, token.utf8)), as: .protobuf)))
    }

    @Test("a duplicate among many members is found", arguments: [0, 15, 16, 39])
    func duplicates(of index: Int) throws {
        let members = (Array(0..<40) + [index]).map { #""r\#($0)":{}"# }.joined(separator: ",")
        let frame = json([#"{"id":1,"connect":{"subs":{\#(members)}}}"#])
        let method = try decode(frame, limits: ClientProtocolLimits()).first?.method
        if case .invalid? = method {} else { Issue.record("\(String(describing: method))") }
    }

    @Test("a frame is split between its commands", arguments: [ClientFormat.json, .protobuf])
    func split(format: ClientFormat) throws {
        let one =
            format == .json ? json([publish(ofBytes: 60), ""]) : command(7, field(1, repeatElement(97, count: 54)))
        let frame = Array(repeatElement(one, count: 7).joined())
        let decoder = ClientFrameDecoder(frame[...], format: format)
        let parts = try #require(decoder.split(atMost: 3 * one.count))
        #expect(parts.map { $0.count / one.count } == [3, 3, 1] && Array(parts.joined()) == frame)
        #expect(decoder.split(atMost: one.count - 1) == nil)
    }
}
