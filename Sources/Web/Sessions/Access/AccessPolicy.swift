import Access
import ClientProtocol
import Hubs
import Primitives
import Rooms

/// Looks up what the namespaces' policies say, and counts and records refusals. The `RoomGate` makes the decisions.
final class AccessPolicy {
    private let context: EdgeContext
    /// The broadcast room, or none.
    private let commonRooms: [RoomName]

    init(context: EdgeContext) {
        self.context = context
        commonRooms = [context.configuration.broadcastRoom].filter { !$0.isEmpty }.map { RoomName($0) }
    }

    /// Records access to an audited room, and denials in any room.
    func audit(
        _ action: Action,
        _ room: RoomName,
        by identity: Identity,
        operation: String = "",
        refusal: PolicyRefusal? = nil
    ) {
        if let refusal { recordDenial(action, room, to: identity, because: refusal) }
        guard let audit = context.configuration.audit, context.namespaces[context.namespaces.row(of: room)].isAudited
        else { return }
        audit.note(identity, action, room, operation: operation, refusal: refusal)
    }

    /// Counts and records a refusal, without adding it to the trail of an audited room.
    func deny(_ action: Action, _ room: RoomName, to identity: Identity, because reason: PolicyRefusal) {
        context.metrics.refuse(reason)
        recordDenial(action, room, to: identity, because: reason)
    }

    private func recordDenial(_ action: Action, _ room: RoomName, to identity: Identity, because reason: PolicyRefusal)
    {
        context.configuration.denials?.note(identity, action, room, operation: "", refusal: reason)
        context.diagnostics.refused(action, in: room, to: identity, because: reason)
    }

    /// Returns why the identity's own permissions do not allow an action, or nil if they do.
    func refusal(of action: Action, in room: RoomName, by identity: Identity) -> ClientError? {
        decide(action, in: room, by: identity).map { refuse(action, room, to: identity, because: $0) }
    }

    /// The same decision, neither counted nor recorded.
    func decide(_ action: Action, in room: RoomName, by identity: Identity) -> PolicyRefusal? {
        context.namespaces.decide(action, in: room, by: identity)
    }

    /// Counts and records a missing permission, and returns the error for the client.
    @discardableResult
    func refuse(
        _ action: Action,
        _ room: RoomName,
        to identity: Identity,
        because reason: PolicyRefusal,
        operation: String = ""
    ) -> ClientError {
        context.metrics.refuse(reason)
        audit(action, room, by: identity, operation: operation, refusal: reason)
        return ClientError(denying: reason)
    }

    /// The server-side rooms that a client gets whatever its token says.
    func standardRooms(of identity: Identity) -> [RoomName] {
        identity.personalRoom.map { commonRooms + [$0] } ?? commonRooms
    }

    /// Returns the rooms that every connection of this client is subscribed to, without those that it may not read.
    func serverRooms(of identity: Identity) -> [RoomName] {
        func mayRead(_ room: RoomName) -> Bool {
            let rules = context.namespaces[context.namespaces.row(of: room)]
            return Access.decide(identity, .read, room, under: rules.access) == nil
        }
        var names = standardRooms(of: identity)
        if !identity.rooms.isEmpty { names += identity.rooms.filter { !names.contains($0) } }
        return names.allSatisfy(mayRead) ? names : names.filter(mayRead)
    }

    /// Counts and traces a request that overload has displaced. It is no denial, so it stays out of the audit log.
    func shed(_ action: Action, _ room: RoomName, of identity: Identity) -> ClientError {
        context.metrics.refuse(.overload)
        context.diagnostics.refused(action, in: room, to: identity, because: .overload)
        return .overloaded
    }

    /// Returns an error if a message's extras cannot be obeyed. As in Centrifugo, `skip_history` and `version` mean
    /// nothing in a room without a history.
    ///
    /// - Parameter isPossible: false if the request has no way to pass them on.
    func refusal(ofExtrasIn request: PublishRequest, isPossible: Bool = true) -> ClientError? {
        let extras = request.extras
        // An older node would deliver the message to that connection.
        if !extras.excludedClient.isEmpty, context.broker.acceptsEdits,
            let error = context.refusal(ofManyRooms: "exclude_client")
        {
            return error
        }
        guard extras.skipsHistory || extras.version > 0,
            context.broker.policy(for: RoomName(request.channel)).deliveryClass.isLogged
        else { return nil }
        let name = extras.skipsHistory ? "skip_history" : "version"
        return isPossible ? context.refusal(ofManyRooms: name) : PublishRequest.refusal(of: [name + " in this request"])
    }

    /// Whose read markers a client has. Without authentication, its name is its own claim.
    func reader(_ identity: Identity) -> UserKey? {
        let isNamed = !identity.user.isEmpty && (identity.hasProvenName || !context.configuration.knowsUsers)
        return isNamed ? UserKey(user: identity.user) : nil
    }

    func isKeyed(_ room: RoomName) -> Bool {
        context.namespaces.isReserved(room) || context.namespaces[context.namespaces.row(of: room)].isKeyed
    }

    // MARK: Authors

    /// The author of a publish. It is only needed for state that is kept per user: deduplication and the room limit.
    /// Otherwise it is `.unknown`, which costs nothing.
    func author(_ identity: Identity, of request: borrowing PublishRequest) -> Author {
        let isDeduplicated = request.producer != nil || !request.idempotencyKey.isEmpty
        return isDeduplicated ? knownAuthor(identity) : author(identity)
    }

    /// The same for a command that is not deduplicated.
    func author(_ identity: Identity) -> Author {
        roomLimits(of: identity).rooms > 0 ? knownAuthor(identity) : .unknown
    }

    /// The author of a command whose user always matters.
    func knownAuthor(_ identity: Identity) -> Author { Author(UserKey(identity), limits: roomLimits(of: identity)) }

    private func roomLimits(of identity: Identity) -> UserLimits {
        identity.isBackend ? UserLimits() : UserLimits(rooms: context.configuration.userLimits.rooms)
    }

    func cursorAuthor(_ identity: Identity) -> Author {
        let limits = context.configuration.userLimits
        return limits == UserLimits() ? .unknown : Author(UserKey(identity), limits: limits)
    }
}

extension ClientError {
    /// Error 103 with the next step. Any client may read it, so it names settings, but never their values.
    init(denying reason: PolicyRefusal) {
        let detail =
            switch reason {
            case .anonymousSubscribe:
                ": reading this room needs a token or an API key, unless its namespace sets anonymous_subscribe = true"
            case .anonymousPublish:
                ": publishing here needs a token or an API key, unless the namespace sets anonymous_publish = true"
            case .subscribeRole, .publishRole, .sharedCursor, .notGranted, .privateRoom:
                ": this needs a token that grants it; `vencejo explain` names the rule"
            case .personalRoom: ": only the users after the # in its name may use this room"
            case .hook: ": a hook guards this room, so this needs auth.api_key"
            case .reservedRoom: ": only the nodes write to this room"
            case .backendOnly: ": this needs auth.api_key"
            default: ""
            }
        self.init(code: ClientError.permissionDenied.code, message: ClientError.permissionDenied.message + detail)
    }
}

extension UserKey {
    /// An unverified user name counts as anonymous.
    fileprivate init(_ identity: Identity) {
        let isProven = identity.hasProvenName && !identity.user.isEmpty
        self = identity.isBackend ? .backend : isProven ? UserKey(user: identity.user) : .anonymous
    }
}
