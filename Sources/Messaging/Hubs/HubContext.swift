import Primitives
import Rooms

/// What all parts of a hub share: its settings, its clock, and its output to the client connections.
final class HubContext {
    private(set) var settings: HubSettings
    private(set) var now: Instant
    private(set) var wall: Timestamp = 0
    /// See `Hub.directives`.
    var directives: [EdgeDirective] = []
    /// See `Hub.hasCluster`.
    var hasCluster = false
    /// That of the cluster.
    var featureLevel = FeatureLevel.initial
    /// See `Hub.memory`.
    var memory = MemoryPressure.normal
    /// See `Hub.writeRefusal`.
    var writeRefusal: RequestError?
    /// Best-effort rooms that are still stored for their subscribers. See `DeliveryClassChanges`.
    var stillStored: Set<RoomName> = []
    var renewals = Renewals()
    private(set) var gapsAnnounced: UInt64 = 0
    private var lastNumber: UInt64 = 0

    init(settings: HubSettings, now: Instant) {
        self.settings = settings
        self.now = now
    }

    func advance(now: Instant, wall: Timestamp) { (self.now, self.wall) = (max(self.now, now), wall) }

    /// The deadline of a request that starts now.
    var requestDeadline: Instant { now + settings.requestTimeout }

    func adopt(_ namespaces: NamespaceTable) { settings.namespaces = namespaces }
    func adopt(_ keyedRooms: KeyedRooms) { settings.keyedRooms = keyedRooms }
    func policy(for room: RoomName) -> NamespacePolicy { settings.namespaces.policy(for: room) }
    func stores(_ room: RoomName) -> Bool { settings.namespaces.deliveryClass(of: room).isLogged }
    func partition(of room: RoomName) -> PartitionID { settings.map.partition(of: room) }

    func subscriptionPolicy(for room: RoomName) -> NamespacePolicy {
        var policy = policy(for: room)
        if !stillStored.isEmpty, stillStored.contains(room) { policy.deliveryClass = .guaranteed }
        return policy
    }

    /// Returns a number for matching a reply to its request. It is never 0, and it is unique across all parts of the
    /// hub, so at most one of them recognizes the reply.
    func nextNumber() -> UInt64 {
        lastNumber += 1
        return lastNumber
    }

    /// The same for a subscription.
    func nextSerial() -> UInt32 { UInt32(truncatingIfNeeded: nextNumber()) }

    /// Inlined, because every message passes through here.
    @inline(__always)
    func emit(_ directive: consuming EdgeDirective) { directives.append(directive) }

    func countGap() { gapsAnnounced += 1 }
}
