import Admin
import ClientProtocol
import ClusterConfiguration
import JSON
import Primitives

/// An operator's `POST /revoke` or a backend's `POST /api/revoke`, in any mode.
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
        guard let period = period(parameters["for"] ?? "forever") else {
            return .invalid("for how long? forever, or from 1s to 3660d: the lifetime of a token or certificate")
        }
        let negatives = ["false", "0", "no", "off", "none", "null", "nil", "undefined"]
        let revokes = negatives.contains(parameters["undo", default: "false"].lowercased())
        return await body(RevocationRequest(user: Array(user.utf8), period: revokes ? period : nil))
    }

    /// Nil if the backend's call is another one.
    static func parameters(of call: SessionCall) -> [String: String]? {
        guard case .revoke(let period, let isUndone) = call.action else { return nil }
        return [
            "user": String(decoding: call.filter.user, as: UTF8.self), "for": period ?? "forever",
            "undo": "\(isUndone)",
        ]
    }

    static func report(of outcome: CommandOutcome) -> Result<SessionReport, ClientError> {
        switch outcome {
        case .done(let json):
            var report = SessionReport()
            let unreached = (try? JSONMembers(Array(json.utf8)))?.strings("unreached") ?? []
            report.unreached = unreached.map { String(decoding: $0, as: UTF8.self) }
            return .success(report)
        case .invalid(let reason): return .failure(ClientError(code: 107, message: reason))
        case .refused(let reason), .unavailable(let reason):
            return .failure(ClientError(code: 100, message: reason, isTemporary: true))
        }
    }

    private static func period(_ text: String) -> Interval? {
        if text == "forever" { return RevocationRecord.forever }
        guard let period = SettingText.duration(text), .seconds(1)...(.seconds(3660 * 86_400)) ~= period else {
            return nil
        }
        return period
    }
}
