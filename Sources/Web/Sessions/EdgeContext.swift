import Access
import ClientProtocol
import Hubs
import Primitives
import Rooms

/// What all parts of a `ClientEdge` share: its settings, event loop and broker, the current time, and the metrics.
final class EdgeContext {
    private(set) var configuration: GatewayConfiguration
    unowned let loop: any EdgeLoop
    let broker: any SessionBroker
    let rooms: GatedRooms
    let shedder: LoadShedder
    private(set) var namespaces: NamespaceIndex
    private(set) var pusherApps: PusherApps
    private(set) var limits: ClientLimits
    /// Outlasts a reload that removes it, because the visits that have begun there have to end.
    private(set) var lifecycleRoom: RoomName?
    var metrics = GatewayMetrics()
    let diagnostics = EdgeDiagnostics()

    /// The clocks are read once per event, not at every use.
    private(set) var now: Instant
    private(set) var wall: Timestamp
    /// For jitter and load balancing. It is predictable, so ids must not come from it.
    lazy var random = Xoshiro256(seed: loop.randomNumber())

    init(configuration: GatewayConfiguration, loop: any EdgeLoop, broker: any EdgeBroker) {
        self.configuration = configuration
        self.loop = loop
        self.broker = broker
        rooms = GatedRooms(broker)
        shedder = broker.shedder
        limits = ClientLimits(configuration)
        lifecycleRoom = configuration.lifecycleRoom
        namespaces = NamespaceIndex(configuration)
        pusherApps = PusherApps(configuration.pusherApps)
        now = loop.now
        wall = loop.wall
        metrics.latencies.follow(namespaces)
    }

    func adopt(_ new: GatewayConfiguration, _ namespaces: NamespaceIndex, _ pusherApps: PusherApps) {
        precondition(new.maxSize <= configuration.maxSize, "buffers are sized at startup")
        limits = ClientLimits(new)
        lifecycleRoom = new.lifecycleRoom ?? lifecycleRoom
        let kept = (configuration.node, configuration.shard, configuration.maxSize)
        configuration = new
        (configuration.node, configuration.shard, configuration.maxSize) = kept
        self.namespaces = namespaces
        self.pusherApps = pusherApps
        metrics.latencies.follow(namespaces)
    }

    func readClocks() { (now, wall) = loop.clocks }

    func setClocks(now: Instant, wall: Timestamp) {
        self.now = now
        self.wall = wall
    }

    /// The broker was called, so it has to be settled in this turn.
    func noteBrokerCall() { loop.needsSettling() }

    /// Returns why a feature that needs a cluster at `FeatureLevel.manyRooms` is not available.
    func refusal(ofManyRooms feature: String) -> ClientError? {
        guard broker.acceptsEdits else {
            return ClientError(code: 108, message: "not available in Redis mode, or during a takeover: \(feature)")
        }
        guard broker.featureLevel < FeatureLevel.manyRooms else { return nil }
        let message = "not available until all nodes run version 0.7.0 or later: \(feature)"
        return ClientError(code: 108, message: message, isTemporary: true)
    }

    /// Counts and logs a refused client.
    ///
    /// - Parameter client: its address, and its user or page if that is known.
    func recordRefusal(_ refusal: ClientRefusal, _ reason: String, client: String) {
        metrics.refuse(refusal)
        if refusal != .slow { diagnostics.refused(client: client, reason) }
        configuration.refusalLog?.note(refusal, at: now) { "\(client): \(reason)" }
        guard refusal != .request, refusal != .rooms else { return }
        configuration.denials?.note(refusal: refusal.name, "\(client): \(reason)")
    }
}
