import Primitives
import Rooms

/// Backpressure for best-effort publishes. No owner answers these, so the hub does. While the node is backed up, it
/// delays the replies to slow the publishers down.
struct PublishPacing {
    private static let delayMax = Interval.milliseconds(200)
    private static let outcome = PublishOutcome.appended(Position(epoch: 0, offset: 0))

    private var delayed: [RequestToken] = []
    private var deadline = Instant.zero

    var isDelaying: Bool { !delayed.isEmpty }

    /// Replies immediately, unless the node is backed up or the reply would overtake delayed ones.
    mutating func reply(to token: RequestToken, isBackedUp: Bool, in context: HubContext) {
        guard isBackedUp || isDelaying else { return context.emit(.published(token, .success(PublishPacing.outcome))) }
        if delayed.isEmpty { deadline = context.now + PublishPacing.delayMax }
        delayed.append(token)
    }

    /// Sends the delayed replies if the node is no longer backed up, or if the oldest has waited long enough.
    mutating func release(isBackedUp: Bool, in context: HubContext) {
        guard !isBackedUp || deadline <= context.now else { return }
        for token in delayed { context.emit(.published(token, .success(PublishPacing.outcome))) }
        delayed.removeAll()
    }
}
