/// The answer to `POST /revoke`.
package struct RevocationReport: AdminReport, Sendable, Equatable {
    package var state: String? = "done"
    /// The members that have not confirmed the change. Nil if all have.
    package var unreached: [String]?
    /// True if the other members could not be asked, because the feature level is below 6. Nil from older nodes.
    package var unconfirmed: Bool?

    package init(unreached: [String], isConfirmed: Bool) {
        self.unreached = unreached.isEmpty ? nil : unreached
        unconfirmed = !isConfirmed
    }
}
