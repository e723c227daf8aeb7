import Testing

@testable import ClientProtocol

@Suite struct ChangeRequestTests {
    @Test(arguments: [Base64JSON.auto, .value, .text])
    func `an edit takes JSON in b64data as a publish does, and an append as bytes`(form: Base64JSON) throws {
        var limits = ClientProtocolLimits()
        limits.base64JSON = form
        let body = ArraySlice(#"{"channel":"a","offset":1,"b64data":"MQ=="}"#.utf8)
        let requests = try [ChangeTarget.Kind.edit, .append].map { try PublishRequest.readChange($0, body, limits) }
        #expect(requests.map(\.isBinary) == [form == .text, true])
    }

    private func read(_ method: ServerMethod, _ fields: String) -> Result<PublishRequest, BodyRefusal> {
        do throws(BodyRefusal) {
            let call = try ServerAPI.decode(method, slice(#"{"channel":"a",\#(fields)}"#))
            guard case .publish(let request) = call else { return .success(PublishRequest()) }
            return .success(request)
        } catch {
            return .failure(error)
        }
    }

    @Test("a change names its message and what it expects, and its bytes are never taken for JSON")
    func fields() throws {
        let request = try read(.messageAppend, #""offset":3,"expected_version":5,"epoch":"ab","b64data":"MQ==""#).get()
        #expect(request.target == ChangeTarget(kind: .append, offset: 3, version: 5, epoch: .epoch(0xab)))
        #expect(request.isBinary && request.tags.isEmpty && string(request.data) == "1")
    }

    @Test(
        "a missing or misplaced field is refused by name",
        arguments: [
            (ServerMethod.messageEdit, #""data":1"#, "offset is missing"),
            (ServerMethod.messageAppend, #""offset":1"#, "data is missing"),
            (ServerMethod.messageEdit, #""offset":-1,"data":1"#, "offset must be"),
            (ServerMethod.messageEdit, #""offset":1,"data":1,"tags":{"a":"b"}"#, "tags"),
            (ServerMethod.messageRemove, #""offset":1,"data":1"#, "data"),
        ]
    )
    func refusals(_ method: ServerMethod, _ fields: String, _ part: String) {
        var message = ""
        if case .failure(let refusal) = read(method, fields) { message = refusal.message }
        #expect(message.firstRange(of: part) != nil, "\(message)")
    }

    @Test("a batch names the result of a change after its method")
    func batch() {
        let result = ServerResult.batch([.success(.changed(.remove, epoch: 1, offset: 2, isDuplicate: false))])
        let text = encoded { ServerAPI.append(result, to: &$0) }
        #expect(text == #"{"replies":[{"message_remove":{"offset":2,"epoch":"1"}}]}"#)
    }

    @Test("Protobuf clients get a change in field 1003 and in tags, beside the message's own")
    func protobuf() {
        var publication = OutgoingPublication(data: slice("1"), offset: 9, tags: slice(#"{"a":"b"}"#))
        publication.change = OutgoingChange(kind: "folded", message: 5, version: 9)
        let tags = #"{"a":"b","vencejo.change":"folded","vencejo.message":"5","vencejo.version":"9"}"#
        publication.addTags()
        #expect(string(publication.tags) == tags)
        var out: [UInt8] = []
        PushEncoder.appendPublication(channel: slice("a"), publication, as: .protobuf, to: &out)
        let start: [UInt8] = [0xDA, 0x3E, 12, 0x0A, 6]
        let end: [UInt8] = [0x10, 5, 0x18, 9]
        let field: [UInt8] = start + ascii("folded") + end
        #expect(out.firstRange(of: field) != nil)
    }

    @Test("only true asks for a folded subscription", arguments: ["true", "false", "1", "{"])
    func subscription(_ value: String) {
        var request = SubscribeRequest()
        request.data = slice(#"{"vencejo.folded":\#(value)}"#)
        request.readOptionsFromData()
        #expect(request.isFolded == (value == "true"))
    }
}
