import Primitives

/// Users whose earlier tokens are not accepted any more.
package struct Revocations: Sendable {
    package let table: RevocationTable
    /// Rows that have ended by this time do not count.
    private let now: Timestamp
    /// False until the node has read the revocations in Redis, if it has any there. No token is trusted until then.
    package let isComplete: Bool

    package init(_ table: RevocationTable = RevocationTable(), at now: Timestamp = 0, isComplete: Bool = true) {
        self.isComplete = isComplete
        self.table = table
        self.now = now
    }

    package var isEmpty: Bool { table.count == 0 }

    /// The user's tokens that were issued up to this time, in milliseconds since 1970, are revoked.
    private func time(of user: [UInt8]) -> Timestamp? { table[user].flatMap { $0.until > now ? $0.since : nil } }

    /// - Parameter issued: when the credentials were issued. If unknown (nil), they may predate the revocation.
    package func cover(_ user: [UInt8], since issued: Timestamp?) -> Bool {
        time(of: user).map { issued ?? 0 <= $0 } ?? false
    }

    /// The issue time for credentials that are known to be new. A revocation may reach into the future.
    package func issueTime(for user: [UInt8], at now: Timestamp) -> Timestamp {
        max(now, time(of: user).map { $0 + 1 } ?? 0)
    }

    /// Whether the user has been revoked, or revoked again, since the `former` state.
    package func hasRevoked(_ user: [UInt8], since former: Revocations) -> Bool {
        guard table.mayDiffer(from: former.table, for: user), let time = time(of: user) else { return false }
        return time != former.time(of: user)
    }
}
