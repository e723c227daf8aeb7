import Primitives
import SWIM
import TOML

extension ClusterConfiguration {
    /// `[gossip]`: how nodes find each other and detect failures (SWIM with Lifeguard). Gossip never decides who owns a
    /// room.
    package struct Gossip: Sendable, Equatable {
        /// Only used in cluster mode.
        package var enabled = true
        /// Additional addresses for joining the cluster: `host:port` or DNS names.
        package var seeds: [String] = []
        package var probeInterval = Interval.milliseconds(500)
        package var probeTimeout = Interval.milliseconds(200)
        /// Number of members that are asked to probe a member that did not answer.
        package var indirectProbes = 3
        package var suspicionMultiplier = 4
        package var downAfter = Interval.seconds(5)
        package var gossipInterval = Interval.milliseconds(200)
        /// Number of members that receive each round of gossip.
        package var gossipNodes = 3
        package var pushPullInterval = Interval.seconds(30)
        package var maxMembers = 1024
        /// Comma-separated keys with 64 hexadecimal digits each. The first one encrypts. If empty, a key is derived
        /// from the secret.
        package var keys = Secret("")

        package init() {}
    }
}

extension ClusterConfiguration.Gossip {
    /// Maximum number of keys in a keyring.
    package static let maxKeys = 8

    static let settings: [Setting<Self>] = [
        .boolean(
            "enabled",
            \.enabled,
            "Gossip about members in cluster mode. false: the nodes of this file are the members, for ever."
        ),
        .list(
            "seeds",
            \.seeds,
            "Where to join besides the nodes of this file: host:gossip_port, or a name of the DNS, whose addresses are "
                + "all asked, and looked up again at each try."
        ),
        .duration(
            "probe_interval",
            \.probeInterval,
            .milliseconds(10)...(.seconds(60)),
            "Each node probes one other member so often. Shorter: faster detection, more packets."
        ),
        .duration(
            "probe_timeout",
            \.probeTimeout,
            .milliseconds(5)...(.seconds(30)),
            "For the answer to a probe, before others are asked to try and TCP is tried; shorter than probe_interval, "
                + "longer than the slowest round trip."
        ),
        .integer(
            "indirect_probes",
            \.indirectProbes,
            0...16,
            "Members that are asked to try when a probe got no answer; 0: none."
        ),
        .integer(
            "suspicion_multiplier",
            \.suspicionMultiplier,
            1...32,
            "A suspect that multiplier - 1 members accuse has multiplier x max(1, log10(members)) x probe_interval to "
                + "show that it lives; one that fewer accuse, up to six times as long."
        ),
        .duration(
            "down_after",
            \.downAfter,
            .milliseconds(50)...(.seconds(3600)),
            zero: "as soon as the suspicion ends",
            "As Sentinel's down-after: a member counts as down when it has been unreachable for so long at least, "
                + "however many confirm it. A longer suspicion is waited for. Rooms do not wait: see [liveness]."
        ),
        .duration(
            "gossip_interval",
            \.gossipInterval,
            .milliseconds(10)...(.seconds(60)),
            "News go to gossip_nodes other members so often, until all have had time to hear them."
        ),
        .integer("gossip_nodes", \.gossipNodes, 1...16, "Members that each round of gossip goes to."),
        .duration(
            "push_pull_interval",
            \.pushPullInterval,
            .seconds(1)...(.seconds(3600)),
            "A node compares all that it knows with another member over TCP so often, and looks up and asks seeds that "
                + "are not among the members again; above 32 members less often."
        ),
        .integer("max_members", \.maxMembers, 2...1500, "Members at a time; more are refused."),
        .secret(
            "keys",
            \.keys,
            "Keys of the gossip for a node whose data directory has no keyring yet: 64 hexadecimal digits each, at "
                + "most 8, separated by commas; the first one encrypts, all decrypt. Empty: one that is derived from "
                + "cluster.secret. Changed live by `vencejo keys`. Better set by VENCEJO_GOSSIP_KEYS."
        ),
    ]
}

extension ClusterConfiguration.Gossip {
    /// The settings for the SWIM core.
    package var swim: SWIMSettings {
        var settings = SWIMSettings()
        settings.probeInterval = probeInterval
        settings.pingTimeout = probeTimeout
        settings.indirectProbes = indirectProbes
        settings.suspicionMultiplier = suspicionMultiplier
        settings.downAfter = downAfter == .zero ? nil : downAfter
        settings.gossipInterval = gossipInterval
        settings.gossipNodes = gossipNodes
        settings.pushPullInterval = pushPullInterval
        settings.maxMembers = maxMembers
        return settings
    }
}

extension ClusterConfiguration {
    /// Whether this node gossips.
    package var gossips: Bool { mode == .cluster && gossip.enabled }

    func validateGossip(_ problems: inout ProblemList) {
        func atLeast(_ key: String, _ value: Interval, _ bound: Interval, _ meaning: String) {
            guard value < bound else { return }
            problems.add(
                "gossip.\(key)",
                value: .string(SettingText.duration(value)),
                "must be at least \(meaning), \(SettingText.duration(bound))"
            )
        }
        // A tick lasts 10 ms, so two timeouts that end within the same tick are equal.
        atLeast("probe_interval", gossip.probeInterval, gossip.probeTimeout * 2, "twice gossip.probe_timeout")
        if gossip.downAfter != .zero {
            atLeast("down_after", gossip.downAfter, gossip.probeInterval, "gossip.probe_interval")
        }
        if gossip.maxMembers < nodes.count {
            problems.add(
                "gossip.max_members",
                value: .integer(gossip.maxMembers),
                "must be at least the number of nodes, \(nodes.count)"
            )
        }
        for seed in gossip.seeds {
            if let refusal = refusal(ofSeed: seed) { problems.add("gossip.seeds", value: .string(seed), refusal) }
        }
        let keys = gossip.keys.text.split(separator: ",", omittingEmptySubsequences: false)
        if !gossip.keys.isEmpty {
            if keys.count > Gossip.maxKeys {
                problems.add("gossip.keys", "has \(keys.count) keys; at most \(Gossip.maxKeys)")
            } else if !keys.allSatisfy({ $0.utf8.count == 64 && $0.allSatisfy { $0.isASCII && $0.isHexDigit } }) {
                problems.add("gossip.keys", "each key must be 64 hexadecimal digits; draw one by openssl rand -hex 32")
            } else if Set(keys.map { $0.lowercased() }).count < keys.count {
                problems.add("gossip.keys", "has the same key twice")
            }
        }
        for (index, node) in nodes.enumerated() where gossips && node.gossipPort > 65535 {
            problems.add(
                "node[\(index)].gossip_port",
                value: .integer(0),
                "stands for mesh_port + 1, which is no port after mesh_port = \(node.meshPort); name one"
            )
        }
    }

    /// Returns why a text is no address of a node's gossip, or nil if it may be one.
    package func refusal(ofSeed text: String) -> String? {
        let form = "must be host:port, [address]:port or a host alone"
        var (host, port) = (text[...], Substring())
        if text.hasPrefix("[") {
            guard let end = text.firstIndex(of: "]") else { return form }
            (host, port) = (text[..<end].dropFirst(), text[end...].dropFirst())
            guard IPAddress(host) != nil, port.isEmpty || port.hasPrefix(":") else { return form }
        } else if let colon = text.firstIndex(of: ":") {
            if colon == text.lastIndex(of: ":") {
                (host, port) = (text[..<colon], text[colon...])
            } else if IPAddress(text) == nil {
                return form
            }
        }
        guard !host.isEmpty, HostText.refusal(String(host)) == nil else { return form }
        if port.isEmpty { return nil }
        guard let number = Int(port.dropFirst()), (1...65535).contains(number) else { return form }
        let machine = Node.machine(of: String(host))
        for node in nodes where node.machine == machine {
            for (key, other) in [
                ("mesh_port", node.meshPort), ("gateway_port", node.gatewayPort), ("admin_port", node.adminPort),
                ("resp_port", node.respPort),
            ] where other == number {
                return "is the \(key) of node \(node.id), whose gossip_port is \(node.gossipPort)"
            }
        }
        return nil
    }
}
