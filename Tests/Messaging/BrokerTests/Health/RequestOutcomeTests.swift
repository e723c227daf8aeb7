import Hubs
import Testing

@Suite struct RequestOutcomeTests {
    @Test("a hub counts what owners serve and what fails, but no refusals for limits or the region's role")
    func counts() {
        let scene = HubScene()
        scene.hub.receive(.received(scene.token, .success(1)))
        let errors: [RequestError] = [.timeout, .noQuorum, .busy, .shed, .standby(primary: "")]
        for error in errors {
            scene.hub.receive(.published(scene.token, .failure(error)))
            scene.hub.receive(.keys(scene.token, .failure(error)))
        }
        let outcomes = scene.hub.outcomes
        #expect(outcomes.served == 1 && outcomes.failed == [.timeout: 2, .noQuorum: 2])
        let kinds: [(RequestError, RequestFailure)] = [
            (.diskFull, .diskFull), (.noMemory(.room), .noMemory), (.refusedByRedis(""), .redis),
        ]
        for (error, kind) in kinds {
            scene.hub.receive(.received(scene.token, .failure(error)))
            expectSame(scene.hub.outcomes.failed[kind], 1)
        }
    }
}
