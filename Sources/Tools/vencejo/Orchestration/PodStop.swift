import Primitives

/// Decides what a pod of a StatefulSet does before it stops. Kubernetes stops a pod in the same way whether or not it
/// will return, and only the wanted number of replicas tells the two cases apart.
struct PodStop {
    /// What the API server says about the StatefulSet.
    enum Scale: Equatable {
        /// 0 if the StatefulSet was deleted.
        case replicas(Int)
        /// This pod may not ask, as happens while a release is uninstalled.
        case denied(String)
        case unknown(String)
    }

    /// What the pod's node says about itself.
    enum Standing { case silent, outside, member, leaving }

    enum Step: Equatable {
        case wait
        /// Ask the cluster to move the node's replicas away.
        case leave
        /// Withdraw that request, then stop: the pod is wanted again.
        case stay
        case stop
        /// Stop without knowing whether the pod returns. Its volume keeps the data.
        case fail(String)
    }

    /// How long the API server may be unreachable.
    static let timeout = Interval.seconds(60)

    private let ordinal: Int
    private var isSurplus = false
    private var wasMember = false

    init(ordinal: Int) { self.ordinal = ordinal }

    mutating func step(_ scale: Scale, _ standing: Standing, elapsed: Interval) -> Step {
        switch scale {
        case .replicas(let count):
            // With no replicas, the whole cluster stops, and nobody could take the data.
            guard count > 0, ordinal >= count else { return isSurplus ? .stay : .stop }
            isSurplus = true
        case .denied(let reason): return .fail(reason)
        case .unknown(let reason): guard isSurplus else { return elapsed < PodStop.timeout ? .wait : .fail(reason) }
        }
        if standing == .member || standing == .leaving { wasMember = true }
        switch standing {
        case .outside where !wasMember: return .stop
        case .member: return .leave
        // A node exits once it has recorded that it left, which ends the hook along with its container.
        case .leaving, .outside, .silent: return .wait
        }
    }
}
