/// Why a client's request in a room was refused.
package enum PolicyRefusal: Int, CaseIterable, Sendable {
    /// `anonymous_subscribe` is false.
    case anonymousSubscribe
    /// `subscribe_roles` does not list the client's role.
    case subscribeRole
    /// `anonymous_publish` is false.
    case anonymousPublish
    /// `publish_roles` does not list the client's role.
    case publishRole
    /// `max_message_size`.
    case messageSize
    /// `publish_rate`.
    case publishRate
    /// The room belongs to another user.
    case personalRoom
    /// `limits.publishes_per_user`.
    case userRate
    /// Only clients whose token names the room may use it.
    case privateRoom
    /// The namespace lists no roles, and `auth.default_access` is "closed" or "deny".
    case notGranted
    /// `shared_cursor_roles` does not list the client's role.
    case sharedCursor
    /// `limits.publishes_per_address`.
    case addressRate
    /// `limits.cluster_publishes_per_user`.
    case userQuota
    /// `cluster_connections` or `cluster_publish_rate` of the namespace.
    case namespaceQuota
    /// Only the nodes write to the room.
    case reservedRoom
    /// The backend behind `subscribe_url` or `publish_url` has to agree, and has not.
    case hook
    /// The room has low priority, and the cluster is shedding load.
    case overload
    /// The user was revoked after the client had been identified.
    case revoked
    /// The client's credentials or the hook's consent have expired.
    case expired
    /// `limits.rooms_per_connection`.
    case roomLimit
    /// Only a backend with an API key may do this.
    case backendOnly
}
