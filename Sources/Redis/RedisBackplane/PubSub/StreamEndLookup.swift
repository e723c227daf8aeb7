import Hubs
import Primitives
import RESP
import Rooms

/// Delays the registration of a best-effort room until its hub knows where the room's stream ends.
///
/// Other nodes may start to store the room's messages before this one does. That position tells which of them the
/// subscribers are owed, whatever the nodes' clocks say. If Redis does not answer soon, they start without it.
final class StreamEndLookup {
    private static let timeout = Interval.milliseconds(500)
    /// The most rooms in one request. Further registrations start without a position, as after a timeout.
    private static let roomLimit = 10_000

    private let context: BackplaneContext
    private let pubSub: PubSubRooms
    private let scan: MissedMessageScan
    /// One request is in flight at a time, and the registrations that come meanwhile share the next.
    private var sent: [PubSubRooms.Registration] = []
    private var queued: [PubSubRooms.Registration] = []
    /// Nil unless a request is in flight.
    private var deadline: Instant?
    private var isDenied = false

    init(_ context: BackplaneContext, pubSub: PubSubRooms, scan: MissedMessageScan) {
        self.context = context
        self.pubSub = pubSub
        self.scan = scan
    }

    private var isOverdue: Bool { deadline.map { context.now >= $0 } ?? false }

    func register(hub: Int, for room: RoomName) {
        guard !isDenied else { return pubSub.register(hub: hub, for: room) }
        let registration = PubSubRooms.Registration(hub: hub, room: room.compacted())
        pubSub.hold(registration)
        guard queued.count < Self.roomLimit else { return giveUp([registration]) }
        queued.append(registration)
        advance()
    }

    /// The ACL may have changed.
    func forgetDenial() { isDenied = false }

    /// Call it at each tick.
    func advance() {
        if isOverdue || !context.isUp {
            giveUp(exchange(&sent, with: []) + exchange(&queued, with: []))
        } else if deadline == nil, !queued.isEmpty {
            sent = exchange(&queued, with: [])
            deadline = context.now + Self.timeout
            context.sendByKey(sent.map { scan.read(newestOf: $0.room) }, for: .streamEnds)
        }
    }

    func onReply(_ values: [RESPValue]?) {
        deadline = nil
        let registrations = exchange(&sent, with: [])
        if let values {
            isDenied = values.allSatisfy { $0.errorText?.hasPrefix("NOPERM") == true }
            for (registration, value) in zip(registrations, values) {
                if value.isTransient { scan.add(registration.room) }
                scan.report(value, of: registration.room)
                pubSub.resume(registration)
            }
        } else {
            giveUp(registrations)
        }
        advance()
    }

    private func giveUp(_ registrations: [PubSubRooms.Registration]) {
        for registration in registrations {
            // A reconnect scans all rooms anyway.
            if context.isUp { scan.add(registration.room) }
            pubSub.resume(registration)
        }
    }
}
