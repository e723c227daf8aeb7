import ClientProtocol
import Gateway
import Primitives
import Rooms
import Testing

@testable import Sessions

/// Pusher's HTTP API, without sockets.
@Suite struct PusherAPITests {
    private typealias Node = SessionTests.Node

    /// A cluster with one client in each of its rooms. It cannot report more than 150 rooms at once.
    private final class Crowd: SessionFinder {
        private let rooms: [[UInt8]]
        private var answers: [() -> Void] = []
        private(set) var scans = 0
        var silent: [String] = []

        init(_ channels: [String]) { rooms = channels.map { Array("p:\($0)".utf8) } }

        func ask(_ call: SessionCall, _ done: @escaping (Result<SessionReport, ClientError>) -> Void) {
            var report = SessionReport()
            report.unreached = silent
            guard case .channels(let text) = call.action, let pattern = ChannelPattern(text) else {
                return answers.append { [report] in done(.success(report)) }
            }
            for room in rooms where pattern.matches(room[...]) { report.count(1, in: room) }
            let result: Result<SessionReport, ClientError> =
                report.rooms.count > 150 ? .failure(ClientError(code: 107, message: "too many")) : .success(report)
            scans += 1
            answers.append { done(result) }
        }

        func answer() { while let next = answers.popLast() { next() } }
    }

    private func makeNode(under prefix: String = "") -> Node {
        var settings = PusherApp.Settings(id: "1", key: "k", roomPrefix: "p:")
        settings.pathPrefix = prefix
        let app = PusherApp(settings, signer: GateSite.secrets)
        return Node.quiet { $0.pusherApps = [app] }
    }

    /// Sends a POST if there is a body. The signature covers `path`, but not `prefix`.
    private func send(
        _ path: String,
        under prefix: String = "",
        info: String = "",
        body: String = "",
        to node: Node,
        among crowd: Crowd
    ) throws -> EdgePeer {
        let method = body.isEmpty ? "GET" : "POST"
        let digest = String(decoding: GateSite.secrets.md5(of: EdgePeer.bytes(body)) ?? [], as: UTF8.self)
        let query = "auth_key=k&auth_timestamp=\(node.loop.wall / 1000)&body_md5=\(digest)&info=\(info)"
        let signature = try GateSite.secrets.signature(of: Array("\(method)\n\(path)\n\(query)".utf8))
        node.edge.finder = crowd
        let peer = EdgePeer(node, "\(method) \(prefix)\(path)?\(query)&auth_signature=\(signature)", body: body)
        crowd.answer()
        node.settle()
        return peer
    }

    private func event(for channels: [String]) -> String {
        "{'name':'a','data':'1','channels':\(channels),'info':'subscription_count'}"
    }

    @Test("terminate_connections fails beside a silent node, which a query only names")
    func silentNode() throws {
        let (node, crowd, path) = (makeNode(), Crowd([]), "/apps/1/users/7/terminate_connections")
        try send(path, body: "{}", to: node, among: crowd).gets(" 200 ")
        crowd.silent = ["n3"]
        try send(path, body: "{}", to: node, among: crowd).gets(" 503 …still be connected to n3")
        try send("/apps/1/channels/a", to: node, among: crowd).gets(" 200 …'unreached':['n3']")
    }

    @Test("named channels are counted in one scan, however many others are occupied")
    func namedChannels() throws {
        let (node, crowd) = (makeNode(), Crowd((0..<200).map { "orders-\($0)" } + ["news", "a,b"]))
        let trigger = try send("/apps/1/events", body: event(for: ["news", "sport", "a,b"]), to: node, among: crowd)
        trigger.gets("'news':{'subscription_count':1},'sport':{'subscription_count':0},'a,b':{'subscription_count':1}")
        #expect(crowd.scans == 1 && node.broker.authors.count == 3)
        try send("/apps/1/channels/orders", to: node, among: crowd).gets("{'occupied':false}")
    }

    @Test("many long names take one scan in a small app, and are counted in a large one too", arguments: [20, 200])
    func longNames(_ occupied: Int) throws {
        let channels = (0..<occupied).map { "\($0)-" + String(repeating: "x", count: 150) }
        let (node, crowd) = (makeNode(), Crowd(channels))
        let trigger = try send("/apps/1/events", body: event(for: Array(channels[..<20])), to: node, among: crowd)
        trigger.gets(" 200 …'subscription_count':1", without: ":0}")
        #expect((crowd.scans == 1) == (occupied == 20))
    }

    @Test("user_count is omitted outside presence channels")
    func userCount() throws {
        let (node, crowd) = (makeNode(), Crowd(["news", "presence-a"]))
        try send("/apps/1/channels/news", info: "user_count", to: node, among: crowd).gets("{'occupied':true}")
        let list = try send("/apps/1/channels", info: "user_count", to: node, among: crowd)
        list.gets("{'news':{},'presence-a':{'user_count':0}}")
    }

    @Test(
        "an app is also served below its path prefix, signed with or without it",
        arguments: ["/a/b", "/app", "/api"]
    )
    func pathPrefix(_ prefix: String) throws {
        let (node, crowd, path) = (makeNode(under: prefix), Crowd(["news"]), "/apps/1/channels/news")
        for start in [prefix, ""] {
            EdgePeer(node, "GET \(start)/app/k").gets("connection_established")
            try send(path, under: start, to: node, among: crowd).gets("{'occupied':true}")
        }
        try send(prefix + path, to: node, among: crowd).gets("{'occupied':true}")
        try send(path, under: "/other", to: node, among: crowd).gets(" 404 ")
    }

    @Test("each channel of an event counts against the burst, and signatures are counted as API keys")
    func refusals() throws {
        let (node, crowd, path) = (makeNode(), Crowd([]), "/apps/1/events")
        var limited = node.edge.configuration
        limited.namespaces[0].publishRate = 1
        limited.namespaces[0].publishBurst = 1
        node.edge.adopt(limited)
        try send(path, body: event(for: ["a", "b"]), to: node, among: crowd).gets(" 413 …at most 1 ")
        node.broker.nextError = .busy
        try send(path, body: event(for: ["a"]), to: node, among: crowd).gets(" 429 …Retry-After: 1\r")
        EdgePeer(node, "POST \(path)?auth_key=k&auth_timestamp=1700000001&auth_signature=00").gets(" 401 ")
        #expect([node.edge.metrics.apiKeys.accepted, node.edge.metrics.apiKeys.refused] == [2, 1])
    }
}
