/// The answer to `POST /revoke`.
package struct RevocationReport: AdminReport, Sendable, Equatable {
    package var state: String? = "done"
    /// The members that have not confirmed the change. Nil if all have.
    package var unreached: [String]?

    package init(unreached: [String]) { self.unreached = unreached.isEmpty ? nil : unreached }
}
