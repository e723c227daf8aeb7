import Primitives
import Rooms

/// What a takeover from Redis needs of a hub.
extension Hub {
    /// A hub starts with `.cluster`. To start with another route, set it before opening the first session.
    package func follow(_ route: RoomRoute) { router.switchRoute(to: route) }

    /// Returns what has to go to Redis or to the takeover, or nil if there is nothing.
    package func collectTakeoverWork() -> TakeoverWork? { router.takeWork() }

    /// Like `receive`, for a message from Redis during a takeover.
    package func receiveFromRedis(_ message: HubMessage) {
        switch message {
        case .registered(let room, _, _, _), .publications(let room, _, _), .resumed(let room, _, _),
            .roomReset(let room, _):
            // A session must not see a stored message that reaches Redis after the final copy pass.
            if router.route == .redis || !stores(room) { receive(message) }
        default: receive(message)
        }
    }

    /// Sends an encoded `RoomPart` to the cluster, whatever the route.
    package func store(part: [UInt8], of room: RoomName, number: UInt64) {
        router.store(part: part, of: room, number: number)
    }
}
