import Access
import Testing

@testable import Sessions

@Suite struct UnreadRevocationTests {
    @Test func `tokens get a temporary refusal until the revocations are complete`() {
        let node = SessionTests.Node.quiet()
        _ = node.edge.use(Revocations(isComplete: false))
        let sdk = EdgePeer(node, "GET /connection/websocket")
        sdk.ask("'connect':{'token':'ann'}", "has not read the revocations…'temporary':true")
        for path in ["/ws?token=ann", "/sse?room=a&token=ann", "/streams/a?token=ann"] {
            EdgePeer(node, "GET \(path)").gets(" 503 …has not read the revocations")
        }
        _ = node.edge.use(Revocations())
        sdk.ask("'connect':{'token':'ann'}", "'connect':{'client'")
    }
}
