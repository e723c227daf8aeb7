import RESP

/// The subscription on which a node receives the calls of its own deployment.
final class CallChannel {
    let name: [UInt8]

    private let context: BackplaneContext
    private var isAwaitingReply = false

    init(_ context: BackplaneContext) {
        self.context = context
        name = context.names.calls(to: context.settings.node, in: context.settings.deployment)
    }

    /// Must be the connection's first subscription, because an error does not say which command it belongs to.
    func subscribe() {
        isAwaitingReply = true
        context.sendOnSubscriber(RESPCommand("SUBSCRIBE", RESPArgument(name)))
    }

    func onSubscribed() { isAwaitingReply = false }

    /// Returns whether an error on the subscriber connection is the denial of this subscription. The node then
    /// disconnects, because it would miss revocations and API calls.
    func takeDenial(_ error: String) -> Bool {
        guard isAwaitingReply, error.hasPrefix("NOPERM") else { return false }
        isAwaitingReply = false
        let channel = String(decoding: name, as: UTF8.self)
        context.disconnect("SUBSCRIBE \(channel): \(error) (add the ACL rule &\(context.settings.prefix)*)")
        return true
    }
}
