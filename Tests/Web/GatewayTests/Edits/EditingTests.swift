import Access
import ClientProtocol
import Gateway
import Hubs
import Primitives
import Rooms
import Testing

@testable import Sessions

@Suite struct EditingTests {
    private typealias Node = SessionTests.Node

    private let key = ["X-API-Key: key"]
    private let change = "'change':{'kind':'append','message':1,'version':2}"
    private let folded = "'subscribe':{'channel':'edit:a','data':{'vencejo.folded':true}"

    /// Has a message at offset 1.
    private func start() -> Node {
        let node = Node.quiet()
        node.edge.namesSenders = true
        node.publish("edit:a", #""Hel""#)
        return node
    }

    @discardableResult
    private func append(_ node: Node, _ headers: [String]) -> EdgePeer {
        EdgePeer(node, "POST /api/message_append", headers, body: "{'channel':'edit:a','offset':1,'data':'lo'}")
    }

    @Test("every protocol can tell a change from a message, and filters let it pass")
    func delivery() {
        let node = start()
        let (sdk, plain, events) = (EdgePeer(node), EdgePeer(node, "GET /ws"), EdgePeer(node, "GET /sse?room=edit:a"))
        sdk.ask("'subscribe':{'channel':'edit:a','tf':{'key':'s','cmp':'ex'}}", "'subscribe':{")
        plain.say("{'type':'join','room':'edit:a'}")
        append(node, key).gets(" 200 …{'result':{'offset':2,'epoch':'abc0'}}")
        sdk.gets("'data':'lo'…\(change),'tags':{'vencejo.change':'append','vencejo.message':'1','vencejo.version':'2'}")
        plain.gets("{'type':'vencejo.change','room':'edit:a',\(change),'data':'lo'}")
        events.gets("event: change\ndata: {'room':'edit:a','data':'lo'…\(change)")
        EdgePeer(node, "GET /streams/edit:a").gets("['Hel',{'type':'vencejo.change',\(change),'data':'lo'}]")
        EdgePeer(node, "POST /api/history", key, body: "{'channel':'edit:a','limit':5}").gets("'Hel'…'lo'…\(change)")
    }

    private func change(_ kind: MessageChange.Kind, _ offset: UInt64, _ text: String, tags: String = "", in node: Node)
    {
        var body = MessageBody(payload: ArraySlice("\"\(text)\"".utf8), tags: ArraySlice(tags.utf8))
        body.change = MessageChange(kind, of: offset)
        body.change?.editor = .backend
        body.change?.replacesTags = !tags.isEmpty
        node.broker.append(RoomName("edit:a"), body.encoded()[...])
        node.settle()
    }

    @Test("on request, a filter only lets the changes to its subscriber's messages pass, whatever their tags become")
    func filteredChanges() {
        let node = start()
        let sdk = EdgePeer(node)
        let asked = "'subscribe':{'channel':'edit:a','tf':{'key':'s','cmp':'ex'},'data':{'vencejo.filter_changes':true"
        sdk.ask(asked + "}}", "needs vencejo.folded")
        sdk.ask(asked + ",'vencejo.folded':true}}", "'subscribe':{")
        let own = MessageBody(payload: ArraySlice(#""own""#.utf8), tags: ArraySlice(#"{"s":"1"}"#.utf8))
        node.broker.append(RoomName("edit:a"), own.encoded()[...])
        change(.append, 1, "foreign", in: node)
        change(.edit, 2, "retagged", tags: #"{"t":"1"}"#, in: node)
        change(.append, 2, "later", in: node)
        sdk.gets("'own'…'retagged'…'later'", without: "foreign")
        #expect(node.broker.pauses == 0)
        EdgePeer(node, "GET /sse?room=edit:a&filter_changes=true").gets(" 400 …needs folded=true")
    }

    @Test("a message that begins to pass is read whole, and one from before a reconnect is never filtered out")
    func receivedMessages() {
        func change(_ kind: MessageChange.Kind, _ offset: UInt64, retags: Bool = false) -> MessageChange {
            var change = MessageChange(kind, of: offset)
            change.replacesTags = retags
            return change
        }
        let steps: [(MessageChange?, matches: Bool, ReceivedMessages.Verdict)] = [
            (change(.append, 5), false, .pass), (change(.folded, 5), false, .skip),
            (change(.folded, 5, retags: true), false, .passAsEdit), (change(.folded, 6, retags: true), false, .skip),
            (change(.append, 6), true, .skip), (change(.edit, 6, retags: true), false, .skip),
            (change(.append, 6, retags: true), true, .refold), (change(.folded, 6), true, .pass),
            (change(.remove, 6), false, .pass),
        ]
        var received = ReceivedMessages(untrackedThrough: 5)
        for (change, matches, verdict) in steps { #expect(received.judge(change, at: 9, matches: matches) == verdict) }
        for offset in UInt64(10)..<10_000 { _ = received.judge(nil, at: offset, matches: true) }
        #expect(
            (UInt64(10)..<10_000).allSatisfy { received.judge(change(.append, $0), at: 0, matches: false) == .pass }
        )
    }

    @Test("an SDK that only shows data and tags can join pieces that end inside a character")
    func binaryPiece() {
        let node = start()
        let sdk = EdgePeer(node)
        sdk.ask("'subscribe':{'channel':'edit:a'}", "'subscribe':{")
        var body = MessageBody(payload: [0xC3], isJSON: false)
        body.change = MessageChange(.append, of: 1)
        node.broker.append(RoomName("edit:a"), body.encoded()[...])
        node.settle()
        sdk.gets("'b64data':'ww=='…'vencejo.version':'2','vencejo.b64data':'ww=='}")
    }

    @Test("a client that declines the tag gets bytes once: live, in a history and in a recovery")
    func declinedByteTag() {
        let node = start()
        let (sdk, raw) = (EdgePeer(node), EdgePeer(node, "GET /connection/websocket?omit_b64data_tag=true"))
        raw.ask("'connect':{}", "'connect':{'client'")
        for client in [sdk, raw] { client.ask("'subscribe':{'channel':'edit:a'}", "'subscribe':{") }
        var body = MessageBody(payload: [0xC3], isJSON: false)
        body.change = MessageChange(.append, of: 1)
        node.broker.append(RoomName("edit:a"), body.encoded()[...])
        node.settle()
        let reads = [
            "'history':{'channel':'edit:a','limit':5}",
            "'subscribe':{'channel':'edit:a','recover':true,'epoch':'abc0','offset':1}",
        ]
        for read in [nil] + reads {
            for client in [sdk, raw] {
                guard let read else { break }
                client.say("{'id':3,'unsubscribe':{'channel':'edit:a'}}")
                client.say("{'id':4,\(read)}")
            }
            sdk.gets("'b64data':'ww=='…'vencejo.b64data':'ww=='")
            raw.gets("'b64data':'ww=='…'vencejo.version':'2'", without: "vencejo.b64data")
        }
    }

    @Test("a Pusher client gets a change as an event of its own")
    func pusher() {
        var body = MessageBody(payload: [0xFF], isJSON: false)
        body.change = MessageChange(.edit, of: 1)
        let publication = RoomPublication(
            room: ArraySlice("a".utf8),
            epoch: 1,
            publication: Publication(offset: 2, timestamp: 1, body: body.encoded()[...]),
            isStored: true,
            isEditable: true,
            id: .stored(epoch: 1, offset: 2),
            attempt: 0,
            tagsAttempt: false
        )
        var out: [UInt8] = []
        out.write { PusherEncoding().append(publication, to: &$0) }
        EdgePeer.expect(String(decoding: out, as: UTF8.self), "'event':'vencejo.change'…edit…b64data…/w==")
    }

    @Test("/ws gets the payload of a Pusher app's own event unchanged", arguments: ["$pusher:1:a", "a"])
    func pusherSender(room: String) {
        let payload = #"{"type":"message","user":"Ann","room":"x"}"#
        let sender = MessageBody.Sender(user: ArraySlice("$pusher:1:8".utf8), client: [], info: [])
        let body = MessageBody(payload: ArraySlice(payload.utf8), sender: sender)
        let publication = RoomPublication(
            room: ArraySlice(room.utf8),
            epoch: 1,
            publication: Publication(offset: 1, timestamp: 1, body: body.encoded()[...]),
            isStored: true,
            isEditable: true,
            id: .stored(epoch: 1, offset: 1),
            attempt: 0,
            tagsAttempt: false
        )
        var out: [UInt8] = []
        out.write { PlainEncoding().append(publication, to: &$0) }
        let isUnchanged: Bool = String(decoding: out, as: UTF8.self) == payload
        #expect(isUnchanged == (room != "a"))
    }

    @Test("a claimed name owns messages only with the trusted prefix, and only without authentication")
    func trustedNames() throws {
        for (name, hasTokens, owner) in [("demo-1", false, "demo-1"), ("ann", false, ""), ("demo-1", true, "")] {
            let node = Node.quiet {
                $0.trustedUserPrefix = Array("demo-".utf8)
                if !hasTokens { $0.tokens = nil }
            }
            node.edge.namesSenders = true
            node.publish("edit:a", "1")
            let peer = EdgePeer(node, "GET /connection/websocket?user=\(name)")
            peer.ask("'connect':{}", "'connect':{'client'")
            peer.ask("'rpc':{'method':'vencejo.message_remove','data':{'channel':'edit:a','offset':1}}", "'offset':2")
            let command = try #require(node.broker.edits.first)
            let user: ArraySlice<UInt8> = try MessageBody(decoding: command.body).sender?.user ?? []
            #expect(String(decoding: user, as: UTF8.self) == owner)
        }
    }

    @Test("a client's change names its user, and only backends may change messages over HTTP")
    func authors() throws {
        let node = start()
        let body = "{'channel':'edit:a','offset':1,'expected_version':1,'epoch':'abc0','idempotency_key':'k'}"
        EdgePeer(node, token: "ann").ask("'rpc':{'method':'vencejo.message_remove','data':\(body)}", "'offset':2")
        append(node, key)
        let commands = node.broker.edits
        try #require(commands.count == 2)
        let removal = try MessageBody(decoding: commands[0].body)
        #expect(removal.change?.kind == .remove && removal.change?.message == 1)
        #expect(removal.change?.editor == .sender)
        #expect(removal.sender?.user == ArraySlice("ann".utf8))
        #expect(commands[0].changeTerms == ChangeTerms(epoch: 0xabc0, version: 1))
        #expect(commands[0].author.user != UserKey.backend && commands[1].author.user == UserKey.backend)
        var keyless = AccessRequest(
            Identity(key: nil),
            .publish(count: 1, largest: 1, isKeyed: false),
            in: RoomName("a")
        )
        keyless.change = .edit
        let gate = node.edge.gate
        var isAdmitted = false
        do {
            _ = try gate.admit(keyless)
            isAdmitted = true
        } catch {}
        #expect(!isAdmitted)
    }

    @Test("once a namespace is editable, no client can imitate a change in any room", arguments: [false, true])
    func imitation(hasHooks: Bool) {
        let notice = "{'type':'vencejo.change','room':'edit:a'}"
        let node = Node.quiet {
            $0.namespaces.append(GatewayNamespace(prefix: Array("edit:".utf8)))
            $0.namespaces[1].isEditable = true
            if hasHooks { $0.namespaces[1].hooks.publish = HookEndpoint(.publish, "u") }
        }
        let (client, token) = (EdgePeer(node, token: "ann"), "Authorization: Bearer ann")
        let (body, refusal) = ("{'channel':'a','data':\(notice)}", "reserved for changes")
        client.ask("'publish':\(body)", refusal)
        for tag in ["change", "message", "version", "new_tags", "changed_at", "changed_by"] {
            client.ask("'publish':{'channel':'a','data':1,'tags':{'vencejo.\(tag)':'1'}}", refusal)
        }
        EdgePeer(node, "POST /streams/a", [token, "Content-Type: application/json"], body: notice).gets(refusal)
        client.ask("'publish':{'channel':'a','data':{'quoted':\(notice)}}", "'offset':1")
        EdgePeer(node, "POST /api/publish", key, body: body).gets("'offset':2")
        EdgePeer(Node.quiet(), token: "ann").ask("'publish':\(body)", "'offset':1")
    }

    @Test("a page that asks for folded messages where there is no editing is refused for good")
    func unavailable() {
        let node = start()
        node.broker.acceptsEdits = false
        EdgePeer(node, "GET /sse?room=edit:a&folded=true").gets(" 400 …not available")
    }

    @Test("a Pusher cache channel serves its last event as it is now, or a miss", arguments: ["edit:", "plain:"])
    func cacheChannel(prefix: String) {
        let app = PusherApp.Settings(id: "1", key: "k", roomPrefix: prefix)
        let node = Node.quiet { $0.pusherApps = [PusherApp(app, signer: GateSite.secrets)] }
        node.publish(prefix + "cache-a", "41")
        var whole = MessageBody(payload: ArraySlice("42".utf8), tags: ArraySlice(#"{"event":"price"}"#.utf8))
        whole.change = MessageChange(.folded, of: 1)
        var edit = MessageBody(payload: whole.payload)
        edit.change = MessageChange(.edit, of: 1)
        let (removal, miss) = (MessageBody(removingMessage: 1), "pusher:cache_miss")
        let served: String = prefix == "edit:" ? "'event':'price'…'data':'42'" : miss
        for (last, found, expected) in [(edit, whole, served), (removal, removal, miss)] {
            node.broker.append(RoomName(prefix + "cache-a"), last.encoded()[...])
            node.settle()
            node.broker.foldedPage = [Publication(offset: 1, timestamp: node.loop.wall, body: found.encoded()[...])]
            let tab = EdgePeer(node, "GET /app/k")
            tab.say("{'event':'pusher:subscribe','data':{'channel':'cache-a'}}")
            tab.gets("subscription_succeeded…" + expected, without: "vencejo.change")
        }
    }

    @Test("an idempotency key only repeats the same kind of change to the same message", arguments: [1, 255])
    func keys(length: Int) throws {
        let (node, name) = (start(), String(repeating: "k", count: length))
        let calls: [(String, Int, String)] = [
            ("edit", 1, name), ("edit", 1, name), ("append", 1, name), ("edit", 2, name), ("edit", 1, "x"),
            ("edit", 1, ""),
        ]
        for (kind, offset, given) in calls {
            let body = "{'channel':'edit:a','offset':\(offset),'data':'x','idempotency_key':'\(given)'}"
            EdgePeer(node, "POST /api/message_\(kind)", key, body: body).gets("'offset'")
        }
        let used: [ArraySlice<UInt8>] = node.broker.edits.map { $0.idempotencyKey }
        try #require(used.count == calls.count)
        #expect(used[0] == used[1] && used[5].isEmpty)
        #expect(Set(used).count == 5)
        #expect(!used.contains(ArraySlice(name.utf8)))
        #expect(used[0].count <= 255)
    }

    @Test("a refusal of the room reaches the caller with its reason")
    func refusal() {
        let node = start()
        node.broker.nextError = .refused(.changeRefused(.wrongVersion, number: 7))
        append(node, key).gets("'code':107,'message':'version conflict: the message has version 7'")
    }

    @Test("SDKs, pages and backends can ask for folded reads")
    func asking() {
        let node = start()
        let client = EdgePeer(node)
        client.ask("\(folded),'ack':{}}", "'code':108")
        client.ask("\(folded)}", "'subscribe':{…'Hel'")
        EdgePeer(node, "GET /sse?room=edit:a&folded=true").gets("'Hel'")
        EdgePeer(node, "GET /sse?room=a&folded=true").gets(" 400 …not editable")
        let wanted: [Bool] = node.broker.subscriptions.map { $0.isFolded && $0.fromBeginning }
        #expect(wanted == [true, true])
        let read = "{'channel':'edit:a','limit':5,'folded':true}"
        client.ask("'history':\(read)", "'history':{'publications'")
        client.ask("'rpc':{'method':'vencejo.history','data':\(read)}", "'rpc':{'data':{'publications':[{'data':'Hel'")
        EdgePeer(node, "POST /api/history", key, body: read).gets("'Hel'")
        #expect(node.broker.foldedReads == 3)
    }

    @Test("a folded message is not mistaken for the change at its offset, and a gap makes its client reconnect")
    func catchingUp() {
        let node = start()
        let (folding, other) = (EdgePeer(node), EdgePeer(node))
        folding.ask("\(folded)}", "'subscribe':{")
        other.ask("'subscribe':{'channel':'edit:a'}", "'subscribe':{")
        var (whole, piece) = (MessageBody(payload: [0x31]), MessageBody(payload: [0x32]))
        whole.change = MessageChange(.folded, of: 1)
        piece.change = MessageChange(.edit, of: 1)
        let (first, second) = (SessionID(slot: 0, generation: 1), SessionID(slot: 1, generation: 1))
        node.tell(
            .publications(first, 0, [Publication(offset: 2, timestamp: 1, body: whole.encoded()[...])]),
            .publications(second, 0, [Publication(offset: 2, timestamp: 1, body: piece.encoded()[...])])
        )
        folding.gets("'data':1…'vencejo.change':'folded'")
        other.gets("'data':2…'vencejo.change':'edit'")
        node.tell(.gap(first, 0, Gap(from: 3, to: 4, reason: .trimmed)))
        folding.gets("insufficient state")
    }
}
