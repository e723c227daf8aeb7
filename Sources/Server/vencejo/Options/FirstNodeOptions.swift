import ArgumentParser
import ClusterConfiguration

/// Names the node whose data directory a command prepares.
struct FirstNodeOptions: ParsableArguments {
    @Option(name: .long, help: "Which [[node]] of the file this is. Default: $VENCEJO_NODE.")
    var node: String?

    @Option(name: .long, help: "Keep the node's data in DIR/<node> instead of its data_dir.")
    var data: String?

    func node(of configuration: ClusterConfiguration) throws -> ClusterConfiguration.Node {
        let known = configuration.nodes.map(\.id)
        guard let name = node ?? ProcessEnvironment.all["VENCEJO_NODE"] ?? (known.count == 1 ? known[0] : nil),
            var found = configuration.node(id: name)
        else { throw ValidationError("which node? --node \(known.joined(separator: "|"))") }
        if let data { found.dataDirectory = "\(data)/\(name)" }
        return found
    }

    /// Prints how to start the node, and how the others join it.
    static func tellNext(_ node: ClusterConfiguration.Node, _ configuration: ClusterConfiguration, identity: String) {
        Output.line("Next: vencejo serve --node \(node.id)")
        if !configuration.cluster.id.isEmpty {
            Output.line("      first, set cluster.id = \"\(identity)\" for all nodes: this is a new cluster")
        }
        let others = configuration.nodes.filter { $0.id != node.id }
        guard !others.isEmpty else { return }
        Output.line("When it is ready, the others join it with empty data directories:")
        for other in others {
            Output.line("      vencejo serve --node \(other.id) --join \(node.host):\(node.gossipPort)")
        }
    }
}
