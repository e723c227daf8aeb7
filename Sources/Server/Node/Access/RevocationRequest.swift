import Admin
import ClusterConfiguration
import Primitives

/// An operator's `POST /revoke`, in any mode.
struct RevocationRequest {
    let user: [UInt8]
    /// How long the user's tokens may be valid. Nil: they are accepted again.
    let period: Interval?

    /// Calls `body` if the parameters are valid.
    static func run(
        _ parameters: [String: String],
        _ body: (RevocationRequest) async -> CommandOutcome
    ) async -> CommandOutcome {
        guard let user = parameters["user"], !user.isEmpty else { return .invalid("whose tokens? user=ann") }
        let period = SettingText.duration(parameters["for"] ?? "720h")
        guard let period, .seconds(1)...(.seconds(3660 * 86_400)) ~= period else {
            return .invalid("for how long? from 1s to 3660d: the longest time that a token or certificate is valid")
        }
        let negatives = ["false", "0", "no", "off", "none", "null", "nil", "undefined"]
        let revokes = negatives.contains(parameters["undo", default: "false"].lowercased())
        return await body(RevocationRequest(user: Array(user.utf8), period: revokes ? period : nil))
    }
}
