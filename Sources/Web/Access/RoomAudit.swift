import Rooms

/// Learns who uses rooms that are audited. Called on any thread, and returns at once.
package protocol RoomAudit: Sendable {
    /// - Parameter refusal: why nothing was done. Nil: the client was allowed to do it.
    func note(_ identity: Identity, _ action: Action, _ room: RoomName, refusal: PolicyRefusal?)
}

/// Learns of everything that is refused, in rooms and elsewhere.
package protocol DenialAudit: RoomAudit {
    /// A client was turned away or disconnected. `text` says who and why.
    func note(refusal: String, _ text: String)
}
