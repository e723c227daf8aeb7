import ArgumentParser
import ClusterConfiguration
import CommandKit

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

}
