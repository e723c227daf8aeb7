import TOML

extension ClusterConfiguration {
    /// An entry of `resp.announce`: where Redis clients are told to find a node.
    package struct AnnouncedAddress: Sendable, Equatable {
        package var node = ""
        /// An empty host or a port of 0 stands for the node's own.
        package var host = ""
        package var respPort = 0
        package var clusterPort = 0
        package var sentinelPort = 0

        package init() {}
    }

    func validateAnnouncedAddresses(_ problems: inout ProblemList) {
        var seen: Set<String> = []
        for (index, address) in resp.announce.enumerated() {
            let path = "resp.announce[\(index)]"
            if !seen.insert(address.node).inserted {
                problems.add("\(path).node", value: .string(address.node), "is listed twice")
            }
            if !address.host.isEmpty, let refusal = HostText.refusal(address.host) {
                problems.add("\(path).host", value: .string(address.host), refusal)
            }
            if address.respPort + resp.replicaPortOffset > 65535 {
                let reason = "gives more than 65535 when resp.replica_port_offset is added"
                problems.add("\(path).resp_port", value: .integer(address.respPort), reason)
            }
        }
    }
}

extension ClusterConfiguration.AnnouncedAddress {
    fileprivate static let limit = 1024
    fileprivate static let form =
        "at most \(limit) tables of node and any of host, resp_port, cluster_port, sentinel_port"

    /// `resp.announce` documents these.
    private static let settings: [Setting<Self>] = [
        .text("node", \.node, limit: 64, required: true, ""),
        .text("host", \.host, limit: 253, mayBeEmpty: true, ""),
        .integer("resp_port", \.respPort, 0...65535, ""),
        .integer("cluster_port", \.clusterPort, 0...65535, ""),
        .integer("sentinel_port", \.sentinelPort, 0...65535, ""),
    ]

    fileprivate var rendered: String {
        let members: [String] = Self.settings.map { "\($0.key) = \($0.render(self))" }
        return "{ \(members.joined(separator: ", ")) }"
    }

    fileprivate mutating func read(_ table: TOMLNode) -> Refusal? {
        let path = "resp.announce"
        var problems = ProblemList(source: "")
        SectionBinding.read(table, path: path, Self.settings, into: &self, &problems)
        guard let problem = problems.problems.first else { return nil }
        let key = String(problem.keyPath.dropFirst(path.count + 1))
        return Refusal(subpath: key, line: problem.line, reason: problem.reason)
    }
}

extension Setting<ClusterConfiguration.RESP> {
    static let announce = Setting(
        key: "announce",
        type: "list",
        allowed: ClusterConfiguration.AnnouncedAddress.form,
        documentation: """
            Addresses that Cluster and Sentinel clients are given for nodes behind NAT or published container ports, \
            such as `[{ node = "n1", host = "localhost", cluster_port = 7001 }]`. What is left out remains the node's \
            own. Use the same value on all nodes.
            """,
        render: { section in
            let tables: [String] = section.announce.map { $0.rendered }
            return "[\(tables.joined(separator: ", "))]"
        },
        assign: { node, section in
            guard case .array(let tables) = node, tables.count <= ClusterConfiguration.AnnouncedAddress.limit else {
                return Refusal(reason: "must be a list of \(ClusterConfiguration.AnnouncedAddress.form)")
            }
            var addresses: [ClusterConfiguration.AnnouncedAddress] = []
            for table in tables {
                var address = ClusterConfiguration.AnnouncedAddress()
                if let refusal = address.read(table) { return refusal }
                addresses.append(address)
            }
            section.announce = addresses
            return nil
        },
        parse: { text in SettingText.value(text) }
    )
}
