/// The admin port's answer to `POST /revoke`, which revokes a user's tokens or undoes a revocation.
package struct RevocationReport: AdminReport, Sendable, Equatable {
    /// Always "done" when this version answers. Optional, so that an answer without the field can still be decoded.
    package var state: String? = "done"
    /// The names of the members that have not confirmed the change. Nil if there are none.
    package var unreached: [String]?
    /// True if members that are not in `unreached` may lack the change too. That happens below feature level 6, where
    /// members cannot be asked, and `unreached` lists only those that are down or suspected. Nil if the node that
    /// answers is too old to have this field, which also means unconfirmed.
    package var unconfirmed: Bool?

    package init(unreached: [String], isListComplete: Bool) {
        self.unreached = unreached.isEmpty ? nil : unreached
        unconfirmed = !isListComplete
    }
}
