import ArgumentParser
import ClusterConfiguration
import CommandKit
import NodeData
import Primitives
import Restore

/// `vencejo join`.
struct JoinCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "join",
        abstract: "Make a new node, or one with a new disk, join the cluster at its next start.",
        discussion: """
            Run it on the node's machine, with the disk mounted, and then start the node as usual. It leaves a request \
            in the empty data directory that has the effect of `serve --join`. The node permanently replaces a former \
            member of its name. See docs/operations/membership.md.
            """
    )

    @Argument(help: "Members as host:gossip_port. Default: the other nodes and the seeds of the configuration.")
    var members: [String] = []

    @OptionGroup var target: FirstNodeOptions
    @OptionGroup var configurationOptions: ConfigurationOptions

    func run() throws {
        let configuration = try configurationOptions.load(for: .node)
        let node = try target.node(of: configuration)
        let addresses = try seeds(for: node, configuration)
        let path = node.dataDirectory
        let owner = DirectoryOwner(of: node.dataDirectory)
        do {
            try DirectoryTree.make(path)
            guard let directory = VacantDirectory(path) else { throw Occupied(path: path) }
            try directory.requestJoin(through: addresses)
        } catch {
            Output.error("vencejo: nothing was done: \(error)")
            throw ExitCode.failure
        }
        Output.line("\(node.id) will join through \(addresses.joined(separator: ", ")), and keep its data in \(path).")
        if let owner { Output.line(owner.handOver()) }
        Output.line("Next: systemctl restart vencejo@\(node.id), or without systemd: vencejo serve --node \(node.id)")
    }

    private func seeds(for node: ClusterConfiguration.Node, _ configuration: ClusterConfiguration) throws -> [String] {
        guard configuration.gossips else {
            throw ValidationError("a node can only join in cluster mode, with gossip.enabled = true")
        }
        for address in members {
            if let refusal = configuration.refusal(ofSeed: address) { throw ValidationError("\(address): \(refusal)") }
        }
        let others = configuration.nodes.filter { $0.id != node.id }.map { hostAndPort($0.host, $0.gossipPort) }
        let addresses = members.isEmpty ? others + configuration.gossipSeeds : members
        guard !addresses.isEmpty else {
            throw ValidationError("the configuration has no other node: name a member as HOST:GOSSIP_PORT")
        }
        return addresses
    }

    private struct Occupied: Error, CustomStringConvertible {
        let path: String

        var description: String {
            "\(path) already belongs to a cluster. If the node is to start over, stop it and move the directory away"
        }
    }
}
