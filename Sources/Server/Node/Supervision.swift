/// What the command that runs a node does in the node's place, and wants to know of it.
package struct Supervision: Sendable {
    /// The command handles SIGTERM and SIGINT, and stops the node by cancelling its task.
    package var handlesSignals = false
    /// The command reports those warnings about the configuration that matter on a developer's machine.
    package var reportsWarnings = false
    /// While this is the node's only API key, programs on this machine may also call the API without one.
    package var optionalAPIKey: String?
    /// See `GatewayConfiguration.checksHost`.
    package var checksHost = false
    /// Called once the node listens on all its ports.
    package var onUp: @Sendable () -> Void = {}

    package init() {}
}
