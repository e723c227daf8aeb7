/// The result of reloading a node's configuration file, or of a dry run of that reload.
package struct ReloadReport: AdminReport, Equatable, Sendable {
    package var node: String
    /// What is wrong with the file. Nothing has changed then.
    package var error: String?
    /// Why the application's settings (namespaces, webhooks and so on) cannot be reloaded, and need a restart. They
    /// depend on each other, so a node reloads all of them or none.
    package var obstacle: String?
    /// The names of the changed settings that are in effect, or would be in a dry run.
    package var applied: [String] = []
    /// The names of the settings that take effect once more than half of the members have them in their files.
    package var waitingForMajority: [String] = []
    /// The names of the changed settings that take effect only when the node restarts.
    package var waitingForRestart: [String] = []
    package var warnings: [String] = []
    /// How many of this node's clients would lose access to a room that they are in. Only for a dry run.
    package var clientsLosingRooms: Int?
    /// What would be deleted, or kept for a shorter time. Only for a dry run.
    package var losses: [String]?

    private enum CodingKeys: String, CodingKey {
        case node, error, obstacle, applied, warnings
        case waitingForMajority = "waiting_for_majority"
        case waitingForRestart = "waiting_for_restart"
        case clientsLosingRooms = "clients_losing_rooms"
        case losses = "shortened_retention"
    }

    package init(node: String, error: String? = nil) { (self.node, self.error) = (node, error) }

    /// Whether the node has accepted the file, or would in a dry run. Some settings may still be waiting.
    package var isAccepted: Bool { error == nil && obstacle == nil }
}
