/// What a load balancer expects of a ready node. It chooses this in the query of `/health/ready`.
package struct ReadinessPolicy: Equatable, Sendable {
    /// The node must reach a majority of the members.
    package private(set) var needsQuorum = true
    /// In Redis mode, rooms must currently go through Redis.
    package private(set) var needsRedis = false

    static let usage = "the parameters quorum and redis must be required or optional"

    package init() {}

    init?(_ parameters: [String: String]) {
        let meanings = ["required": true, "optional": false]
        guard let quorum = meanings[parameters["quorum"] ?? "required"],
            let redis = meanings[parameters["redis"] ?? "optional"]
        else { return nil }
        needsQuorum = quorum
        needsRedis = redis
    }
}
