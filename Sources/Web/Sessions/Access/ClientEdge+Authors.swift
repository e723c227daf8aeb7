import Access
import ClientProtocol
import Rooms

extension ClientEdge {
    /// The author of a publish. It stays unknown, and costs nothing, if the command leaves nothing that has a user.
    func author(_ identity: Identity, of request: PublishRequest? = nil) -> Author {
        let limits = identity.isBackend ? UserLimits() : UserLimits(rooms: configuration.userLimits.rooms)
        let isDeduplicated = request?.producer != nil || request?.idempotencyKey.isEmpty == false
        return isDeduplicated || limits.rooms > 0 ? Author(UserKey(identity), limits: limits) : .unknown
    }

    func cursorAuthor(_ identity: Identity) -> Author {
        let limits = configuration.userLimits
        return limits == UserLimits() ? .unknown : Author(UserKey(identity), limits: limits)
    }
}

extension UserKey {
    /// A name that no token proves does not count.
    fileprivate init(_ identity: Identity) {
        let isProven = identity.isAuthenticated && !identity.user.isEmpty
        self = identity.isBackend ? .backend : isProven ? UserKey(user: identity.user) : .anonymous
    }
}
