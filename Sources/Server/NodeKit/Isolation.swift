import Synchronization

/// Whether the node's cluster was restored as a copy and has not been activated. Everything that calls another system
/// asks this first. It follows the cluster's records, which a node has before it owns a partition or admits a client.
package final class Isolation: Sendable {
    package static let explanation = """
        this cluster is an isolated copy: it reads no PostgreSQL outbox, and calls no webhook, hook or other region, \
        until you run `vencejo activate`
        """

    private let state = Atomic(false)

    package init() {}

    package var isOn: Bool { state.load(ordering: .acquiring) }

    /// Why a request must not be sent, or nil.
    package var refusal: String? { isOn ? Isolation.explanation : nil }

    /// Returns whether that is a change.
    package func set(_ isOn: Bool) -> Bool { state.exchange(isOn, ordering: .acquiringAndReleasing) != isOn }
}
