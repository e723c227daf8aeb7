import Broker
import Hubs
import Primitives
import Rooms

/// A backend that publishes to the rooms of the sidebar, and edits, hides, reveals and removes their messages.
final class SidebarWriter: Client {
    override func begin() {
        guard !isStopped else { return }
        let room = simulation.clientRandom.pick(SidebarModel.rooms)
        if simulation.sidebar.openRooms.contains(room), connection != nil || connect() != nil { write(to: room) }
        after(simulation.clientRandom.around(.milliseconds(20)) + .milliseconds(1)) { [unowned self] in begin() }
    }

    private func write(to name: String) {
        var body = MessageBody(payload: ArraySlice(#""text""#.utf8))
        let tags = draw() % 3 == 0 ? SidebarModel.staffTags : ArraySlice(#"{"for":"all"}"#.utf8)
        let recent = simulation.sidebar.messages(in: name, at: .init(Int.max), ofGuest: false).suffix(8)
        if recent.isEmpty || draw() % 3 != 0 {
            body.tags = tags
        } else if draw() % 2 == 0 {
            body = MessageBody(removingMessage: simulation.clientRandom.pick(Array(recent)))
        } else {
            body.change = MessageChange(.edit, of: simulation.clientRandom.pick(Array(recent)))
            if draw() % 8 == 0 { (body.change!.replacesTags, body.tags) = (true, tags) }
        }
        let (room, command) = (RoomName(name), command())
        request { [body] broker, session in
            let token = RequestToken(session: session, command: command)
            guard body.change != nil else {
                return broker.hub.publish(token, room: room, body: body.encoded()[...], idempotencyKey: [])
            }
            broker.hub.change(token, PublishCommand(room, changing: body, ChangeTerms(), by: Author(.backend)))
        }
    }
}
