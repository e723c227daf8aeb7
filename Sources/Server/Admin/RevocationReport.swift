/// The admin port's answer to `POST /revoke`, which revokes a user's tokens or undoes a revocation.
package struct RevocationReport: AdminReport, Sendable, Equatable {
    /// Always "done" when this version answers. Optional, so that an answer without the field can still be decoded.
    package var state: String? = "done"
    /// The names of the members that have not confirmed the change. Nil if there are none.
    package var unreached: [String]?

    package init(unreached: [String]) { self.unreached = unreached.isEmpty ? nil : unreached }
}
