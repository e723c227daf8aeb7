/// Whether a client may do something in a room, and by which rule.
package enum AccessDecision: Equatable, Sendable {
    case allowed(Grant)
    case denied(PolicyRefusal)

    package enum Grant: Sendable {
        /// The client has `auth.api_key`.
        case backend
        /// Its token names the room.
        case token
        /// The namespace lists one of its roles.
        case role
        /// The namespace lists the role `*`.
        case anyUser
        /// The namespace admits guests.
        case anonymous
        /// It is the user's personal room.
        case owner
        /// The namespace lists no roles, and `auth.default_access` is "allow".
        case byDefault
    }
}
