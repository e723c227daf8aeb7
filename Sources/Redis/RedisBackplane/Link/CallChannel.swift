import RESP

/// The subscription on which a node receives the calls of its own deployment. An ACL that was written for version 0.3.0
/// may deny it. The node then makes and receives calls as that version does, on the probe channels.
final class CallChannel {
    let name: [UInt8]
    private(set) var isDenied = false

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

    func onSubscribed() { (isAwaitingReply, isDenied) = (false, false) }

    /// Returns whether an error on the subscriber connection is the denial of this subscription.
    func takeDenial(_ error: String) -> Bool {
        guard isAwaitingReply, error.hasPrefix("NOPERM") else { return false }
        if !isDenied {
            let channel = String(decoding: name, as: UTF8.self)
            let effect = "API calls are shared with any other deployment on this server and prefix"
            context.emit(.refused("SUBSCRIBE \(channel): \(effect) (ACL rule &\(context.settings.prefix)*)"))
        }
        isAwaitingReply = false
        isDenied = true
        return true
    }
}
