import Access
import ClientProtocol
import Rooms
import Testing
import Tokens

@Suite struct BackendAnswerTests {
    private func read(_ text: String) throws -> TokenClaims { try BackendAnswer.read(Array(text.utf8)) }

    @Test("a call without a result succeeds, but one with a malformed error does not")
    func emptyCall() throws {
        for text in ["{}", #"{"result":null,"error":null}"#] {
            #expect(try BackendAnswer.read(Array(text.utf8), at: .rpc).data == nil)
        }
        #expect(throws: ConnectRefusal.self) { try BackendAnswer.read(Array(#"{"error":"no"}"#.utf8), at: .rpc) }
    }

    @Test("a refusal in the wrong form admits nobody", arguments: [Hook.subscribe, .publish])
    func misshapenRefusal(_ hook: Hook) throws {
        for text in [#"{"allowed":false}"#, #"{"result":{"allow":false}}"#, #"{"result":{"error":{"code":403}}}"#] {
            #expect(throws: ConnectRefusal.self) { try BackendAnswer.read(Array(text.utf8), at: hook) }
        }
        for text in ["{}", #"{"error":null}"#, #"{"result":{"allow":[],"error":null},"status":"ok"}"#] {
            _ = try BackendAnswer.read(Array(text.utf8), at: hook)
        }
    }

    @Test("a member of a result is reported as unsupported if ignoring it would allow more than the backend meant")
    func unsupportedMembers() throws {
        let result = try BackendAnswer.read(Array(#"{"result":{"key_mode":"if_new"}}"#.utf8), at: .publish)
        #expect(result.unsupported == ["key_mode"])
    }

    @Test(
        "a hook's filter is obeyed, and one that cannot be read fails the hook",
        arguments: [Hook.subscribe, .subRefresh, .refresh]
    )
    func filters(hook: Hook) throws {
        func read(_ filter: String) throws -> HookResult {
            try BackendAnswer.read(Array(#"{"result":{"server_tags_filter":\#(filter)}}"#.utf8), at: hook)
        }
        #expect(try read(#"{"key":"team","cmp":"eq","val":"a"}"#).details.filter != nil)
        #expect(throws: ConnectRefusal.self) { try read(#""team == a""#) }
    }

    @Test("a connect hook's subs hide the client, and admit nobody with a restriction that cannot be obeyed")
    func restrictedSubscriptions() throws {
        let hidden = try read(#"{"result":{"subs":{"a":{"override":{"joinLeave":{}}}}}}"#)
        #expect(hidden.details[RoomName("a")]?.isHidden == true)
        for options in [#"{"serverTagsFilter":{"key":"team"}}"#, #"{"expire_at":1800000000}"#] {
            #expect(throws: ConnectRefusal.self) { try read(#"{"result":{"subs":{"a":\#(options)}}}"#) }
        }
    }

    @Test func `a refresh replaces the roles and caps only if it has them`() throws {
        func refresh(_ members: String) throws -> HookResult {
            try BackendAnswer.read(Array(#"{"result":{\#(members)}}"#.utf8), at: .refresh)
        }
        let (kept, replaced) = (try refresh(""), try refresh(#""roles":["a"],"caps":[]"#))
        #expect(kept.roles == nil && kept.permissions == nil)
        #expect(replaced.roles == ["a"] && replaced.permissions == [])
        #expect(try refresh(#""expired":"true""#).isExpired)
        #expect(try !refresh(#""expired":false"#).isExpired)
    }

    @Test func `the client joins the rooms of both subs and channels`() throws {
        let claims = try read(#"{"result":{"channels":["a","b"],"subs":{"b":{"cache_recover":true}}}}"#)
        #expect(claims.rooms == [RoomName("b"), RoomName("a")])
        #expect(claims.details[RoomName("b")]?.recoversCache == true)
    }

    @Test func `an empty result from PHP extends a subscription, but admits no connection`() throws {
        let text = #"{"result":[]}"#
        #expect(try !BackendAnswer.read(Array(text.utf8), at: .subRefresh).isExpired)
        #expect(throws: ConnectRefusal.self) { try read(text) }
    }

    @Test func `the backend names the user and its roles`() throws {
        let ann = Identity(try read(#"{"result":{"user":"ann","roles":["editor"],"info":{"name":"Ann"}}}"#))
        #expect(ann.isAuthenticated && ann.user == Array("ann".utf8) && ann.roles == ["editor"])
    }

    @Test("an answer may be written as .NET, PHP or Python write it")
    func spellings() throws {
        let members =
            #""User":"ann","ExpireAt":"1970-01-01T02:00:05+02:00","Subs":[],"Channels":["A",null],"Info":"\ud83d""#
        let claims = try read("\u{FEFF}{\"Error\":null,\"Result\":{\(members)}}")
        #expect(claims.user == Array("ann".utf8) && claims.end == 5000 && claims.rooms == [RoomName("A")])
    }

    @Test func `a client without a user is a guest, with only anonymous permissions`() throws {
        let guest = Identity(try read(#"{"result":{"user":""}}"#))
        #expect(!guest.isAuthenticated)
    }

    @Test func `data for the client and for its rooms comes as JSON or in base64`() throws {
        let claims = try read(
            #"{"result":{"user":"ann","b64data":"eyJhIjoxfQ==","subs":{"news":{"data":[1],"b64info":"aGk="}}}}"#
        )
        #expect(claims.data == Array(#"{"a":1}"#.utf8) && claims.rooms == [RoomName("news")])
        #expect(
            claims.details == [RoomName("news"): RoomDetails(info: Array("\t\"hi\"".utf8), data: Array("[1]".utf8))]
        )
        #expect(try read(#"{"result":{"data":{"hello":"Ann"}}}"#).data == Array(#"{"hello":"Ann"}"#.utf8))
    }

    @Test(arguments: [
        (#"{"disconnect":{"code":4501,"reason":"log in first"}}"#, 4501), (#"{"disconnect":{"code":7}}"#, 3507),
    ])
    func `the backend ends a connection`(_ text: String, _ code: Int) throws {
        let refusal = #expect(throws: ConnectRefusal.self) { try read(text) }
        guard case .disconnect(let disconnect)? = refusal?.answer else { throw try #require(refusal) }
        #expect(disconnect.code == UInt16(code))
    }

    @Test(arguments: [
        (#"{"error":{"code":1000,"message":"busy","temporary":true}}"#, 1000, "busy", true),
        (#"{"error":{"code":1001,"message":"no such tenant"}}"#, 1001, "no such tenant", false),
        ("{}", 100, "the backend has sent neither", true), ("<html>", 100, "the backend has sent no JSON", true),
        (#"{"result":{"user":5}}"#, 100, "not usable: user must be a user name", true),
    ])
    func `an error reaches the client, and an unusable answer lets it try again`(
        _ text: String,
        _ code: Int,
        _ message: String,
        _ isTemporary: Bool
    ) throws {
        let refusal = #expect(throws: ConnectRefusal.self) { try read(text) }
        guard case .error(let error)? = refusal?.answer else { throw try #require(refusal) }
        #expect(error.code == UInt32(code) && error.message.contains(message) && error.isTemporary == isTemporary)
        #expect(refusal?.cause.contains(message) == true, "the operator is told, too")
    }

    @Test("each member of a result is accepted up to its limit, and refused or ignored above it")
    func limits() {
        let cases: [(Hook, members: String, unit: String, limit: Int, isIgnored: Bool)] = [
            (.connect, #""user":"%""#, "a", 254, false), (.connect, #""info":%"#, "7", 4096, false),
            (.connect, #""channels":["%"]"#, "a", 255, false),
            (.connect, #""meta":%"#, "7", 65_536, true), (.connect, #""subs":{"a":{"data":%}}"#, "7", 65_536, true),
            (.connect, #""roles":[""%]"#, #","a""#, 511, true), (.subscribe, #""data":%"#, "7", 65_536, false),
            (.publish, #""key":"%""#, "a", 255, false), (.publish, #""idempotency_key":"%""#, "a", 255, false),
            (.publish, #""tags":{"a":"%"}"#, "a", 16_376, false), (.refresh, #""meta":%"#, "7", 65_536, false),
        ]
        for (hook, members, unit, limit, isIgnored) in cases {
            let ignored = [limit, limit + 1].map { count -> Int? in
                let text = "{\"result\":{\(members.replacing("%", with: String(repeating: unit, count: count)))}}"
                guard hook != .connect else { return try? read(text).ignored.count }
                return try? BackendAnswer.read(Array(text.utf8), at: hook).unsupported.count
            }
            #expect(ignored == [0, isIgnored ? 1 : nil], "\(members)")
        }
    }

    @Test("an empty answer extends nothing, and a long reason is cut to fit a close frame")
    func defaults() throws {
        let empty = Array("{}".utf8)
        for hook in [Hook.refresh, .subRefresh] { #expect(try BackendAnswer.read(empty, at: hook).isExpired) }
        let reason = String(repeating: "é", count: 60)
        let refusal = #expect(throws: ConnectRefusal.self) {
            try read(#"{"disconnect":{"code":5000,"reason":"\#(reason)é"}}"#)
        }
        #expect(refusal?.answer == .disconnect(Disconnect(code: 3507, reason: reason)))
    }

    @Test("a refusal wins over a result beside it, and a result can end a subscription or lift its expiry")
    func precedence() throws {
        for name in ["error", "disconnect"] {
            #expect(throws: ConnectRefusal.self) { try read(#"{"result":{"user":"ann"},"\#(name)":{}}"#) }
        }
        let text = #"{"result":{"expired":true,"expire_at":0,"override":{"force_push_join_leave":{"value":false}}}}"#
        let result = try BackendAnswer.read(Array(text.utf8), at: .subRefresh)
        #expect(result.isExpired && result.end == nil && result.details.forcesJoinLeave == false)
    }

    @Test("data is limited for the client and for all rooms together", arguments: [0, 1])
    func sums(excess: Int) throws {
        let data = String(repeating: "7", count: 65_535 + excess)
        for members in [
            #""data":7\#(data)"#, #""subs":{"a":{"data":7},"b":{"data":\#(data)}}"#,
            #""meta":7\#(data)"#,
        ] {
            let claims = try read(#"{"result":{\#(members)}}"#)
            let kept: [[UInt8]] = [claims.data, claims.meta] + claims.details.values.map { $0.data }
            #expect(claims.ignored.count == excess, "\(members.prefix(6))")
            if excess == 1 { #expect(kept.joined().isEmpty) }
        }
    }

    @Test("a backend may name 1,000 rooms with data for each, and as many in caps")
    func manyRooms() throws {
        let (rooms, data) = ((0..<1000).map { "\"r\($0)\"" }, String(repeating: "7", count: 100))
        let subs = rooms.map { #"\#($0):{"data":\#(data)}"# }.joined(separator: ",")
        let list = "[\(rooms.joined(separator: ","))]"
        let claims = try read(#"{"result":{"subs":{\#(subs)},"channels":\#(list),"caps":[{"channels":\#(list)}]}}"#)
        #expect(claims.rooms.count == 1000 && claims.permissions.count == 1000 && claims.ignored.isEmpty)
        #expect(claims.details.values.count { $0.data.count == 100 } == 1000)
    }

    @Test("a backend may close with 3000 to 4999, and its error is cut to 1,000 bytes")
    func refusalBounds() {
        let codes: [UInt16: UInt16] = [2999: 3507, 3000: 3000, 4999: 4999]
        for (given, used) in codes {
            let text = #"{"disconnect":{"code":\#(given),"reason":""}}"#
            let refusal = #expect(throws: ConnectRefusal.self) { try read(text) }
            #expect(refusal?.answer == .disconnect(Disconnect(code: used, reason: "")))
        }
        let message = String(repeating: "a", count: 1000)
        let refusal = #expect(throws: ConnectRefusal.self) { try read(#"{"error":{"message":"\#(message)a"}}"#) }
        #expect(refusal?.answer == .error(ClientError(code: 100, message: message)))
    }
}
