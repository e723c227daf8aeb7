import Hubs
import Primitives
import Rooms

/// The hub serves sessions and channels, and the broker itself serves keys.
extension Broker: RESPBroker {
    package func openSession() -> SessionID? { hub.openSession() }
    package func closeSession(_ session: SessionID) { hub.closeSession(session) }

    package func subscribe(_ token: RequestToken, room: RoomName, options: SubscribeOptions) {
        hub.subscribe(token, room: room, options: options)
    }

    package func unsubscribe(_ session: SessionID, room: RoomName) -> Bool { hub.unsubscribe(session, room: room) }

    package func subscribePattern(_ token: RequestToken, pattern: Glob) -> Bool {
        hub.subscribePattern(token, pattern: pattern)
    }

    package func unsubscribePattern(_ pattern: Glob) { hub.unsubscribePattern(pattern) }
    package func channels(_ token: RequestToken, query: ChannelQuery) { hub.channels(token, query: query) }
    package func liveSubscribers(of room: HubRoomID) -> [UInt32] { hub.liveSubscribers(of: room) }
    package func roomName(of room: HubRoomID) -> RoomName { hub.roomName(of: room) }
}
