import Primitives
import RESP

/// This node's `SSUBSCRIBE`s on one master of a Redis Cluster. The server may refuse or cancel any of them while slots
/// move, and its errors do not name the channel, so unconfirmed ones are repeated.
final class ShardSubscriptions {
    private let context: BackplaneContext
    /// Whether each channel is confirmed.
    private var channels: [[UInt8]: Bool] = [:]
    private var unconfirmed = 0
    private var nextRetry: Instant?

    init(_ context: BackplaneContext) { self.context = context }

    /// The server has confirmed every subscription, or has answered that it cannot for now.
    var isSettled: Bool { unconfirmed == 0 || nextRetry != nil }

    func isConfirmed(_ channel: [UInt8]) -> Bool { channels[channel] == true }

    func want(_ channel: [UInt8]) {
        guard channels[channel] == nil else { return }
        channels[channel] = false
        unconfirmed += 1
        send("SSUBSCRIBE", channel)
    }

    func drop(_ channel: [UInt8]) {
        guard let wasConfirmed = channels.removeValue(forKey: channel) else { return }
        if !wasConfirmed { unconfirmed -= 1 }
        send("SUNSUBSCRIBE", channel)
    }

    /// Returns false if no confirmation was expected.
    func onSubscribed(_ channel: [UInt8]) -> Bool {
        guard channels[channel] == false else { return false }
        channels[channel] = true
        unconfirmed -= 1
        return true
    }

    /// The slot has probably moved. The reply to another attempt says where to, unless the server has become a
    /// replica of the new owner: it then accepts the subscription, and only the slot map tells.
    func onUnsubscribed(_ channel: [UInt8]) {
        guard isConfirmed(channel) else { return }
        context.refer(.unsubscribed)
        channels[channel] = nil
        want(channel)
    }

    func onError(_ reply: RESPValue) {
        guard let error = reply.errorText, unconfirmed > 0, !error.hasPrefix("MISCONF") else { return }
        if context.followRedirect(in: [reply]) || reply.isTransient {
            nextRetry = nextRetry ?? context.now + .milliseconds(100)
        } else if error.hasPrefix("NOPERM") {
            context.disconnect(channelDenied: error)
        } else {
            context.disconnect("SSUBSCRIBE, which needs Redis 7.0 or newer, was refused: \(error)")
        }
    }

    func onLinkLost() { (channels, unconfirmed) = (channels.mapValues { _ in false }, channels.count) }

    func tick() {
        if let nextRetry, context.now >= nextRetry { restore() }
    }

    /// Sends one command per unconfirmed channel, because a command cannot span slots.
    func restore() {
        nextRetry = nil
        let missing = channels.compactMap { $0.value ? nil : $0.key }
        for channel in missing.sorted(by: { $0.lexicographicallyPrecedes($1) }) { send("SSUBSCRIBE", channel) }
    }

    private func send(_ verb: RESPArgument, _ channel: [UInt8]) {
        if context.isConnected { context.sendOnSubscriber(RESPCommand(verb, RESPArgument(channel))) }
    }
}
