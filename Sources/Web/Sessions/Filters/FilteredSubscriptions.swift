import ClientProtocol
import Hubs
import Primitives
import Rooms

/// The filters of a Centrifugo client's subscriptions.
///
/// An SDK only learns positions from publications and from the reply to its subscribe. While its filter lets nothing
/// pass, its position ages: a reconnect would read more and more, and at last find the position gone. So the client is
/// asked to subscribe again in time, and that subscription starts after the messages that it has skipped.
final class FilteredSubscriptions: CommandHandler {
    /// A subscription that has skipped this many messages is renewed, whatever the retention.
    static let maxSkipped: UInt64 = 10_000

    unowned let session: CentrifugoSession
    /// Those of subscribes that the broker has not answered.
    private var requested: [RoomName: SubscriptionFilter] = [:]
    /// For each subscription that is skipping messages, where and when that began.
    private var skipping: [RoomName: (after: UInt64, since: Timestamp)] = [:]
    /// The subscriptions that were ended at the last ping.
    private var renewals: [RoomName: (filter: SubscriptionFilter?, epoch: UInt64, run: SkippedRun)] = [:]

    init(_ session: CentrifugoSession) { self.session = session }

    /// Call it before each subscribe of the client goes to the broker.
    func prepare(_ filter: SubscriptionFilter?, in room: RoomName, _ options: inout SubscribeOptions) {
        requested = requested.filter { session.row(of: $0.key) != nil }
        requested[room.compacted()] = filter
        guard let renewal = renewals.removeValue(forKey: room), renewal.filter == filter,
            let position = options.recover, position.epoch == renewal.epoch
        else { return }
        options.recover = Position(epoch: position.epoch, offset: renewal.run.advance(position.offset))
    }

    /// Applies the filter, if the subscription has one. Returns false if the room cannot afford it.
    func begin(in room: RoomName, _ start: Hubs.SubscribeResult) -> Bool {
        guard let filter = requested.removeValue(forKey: room) else { return true }
        return edge.dispatcher.audiences.add(session.id, filter, start)
    }

    /// Call it with each ping.
    func renewAging() {
        let before = skipping
        skipping = [:]
        renewals = [:]
        var aging: [RoomName] = []
        // A client cannot renew a server-side subscription, and would have to read a table again.
        for membership in session.memberships where !membership.isServerSide && membership.map == .none {
            let (room, name) = (membership.room, membership.name)
            guard let skipped = edge.dispatcher.audiences[room]?.skipped(by: session.id.slot), skipped.run.count > 0,
                let record = edge.dispatcher.rooms[room], record.isStored
            else { continue }
            var since = edge.wall
            if let known = before[name], known.after == skipped.run.after { since = min(since, known.since) }
            skipping[name] = (skipped.run.after, since)
            guard !session.isBehind, isAging(skipped.run, for: edge.wall - since, in: room) else { continue }
            renewals[name] = (skipped.filter, record.epoch, skipped.run)
            aging.append(name)
        }
        for name in aging where !session.hasEnded { session.expel(from: name, .insufficientState) }
    }

    /// A position ages when half of the room's retention lies after it.
    private func isAging(_ run: SkippedRun, for milliseconds: UInt64, in room: HubRoomID) -> Bool {
        let policy = edge.broker.policy(of: room)
        if policy.retentionCount > 0, run.count > policy.retentionCount / 2 { return true }
        if policy.retentionMilliseconds > 0, milliseconds > policy.retentionMilliseconds / 2 { return true }
        return run.count >= FilteredSubscriptions.maxSkipped
    }
}
