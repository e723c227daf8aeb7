import Primitives

/// Users whose earlier tokens are not accepted any more.
package struct Revocations: Equatable, Sendable {
    /// Tokens that were issued up to this time, in milliseconds since 1970, are revoked.
    private var times: [[UInt8]: Timestamp]

    package init(_ times: [[UInt8]: Timestamp] = [:]) { self.times = times }

    /// - Parameter issued: when the credentials were issued. If unknown (nil), they may predate the revocation.
    package func cover(_ user: [UInt8], since issued: Timestamp?) -> Bool {
        guard !times.isEmpty, let time = times[user] else { return false }
        return issued ?? 0 <= time
    }

    /// The issue time for credentials that are known to be new. A revocation may reach into the future.
    package func issueTime(for user: [UInt8], at now: Timestamp) -> Timestamp {
        max(now, times[user].map { $0 + 1 } ?? 0)
    }

    /// Whether the user has been revoked, or revoked again, since the `former` state.
    package func hasRevoked(_ user: [UInt8], since former: Revocations) -> Bool {
        times[user].map { $0 != former.times[user] } ?? false
    }
}
