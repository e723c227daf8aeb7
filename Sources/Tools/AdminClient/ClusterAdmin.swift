import Admin
import ClusterConfiguration
import Primitives

/// Access to the admin ports of all nodes of a cluster, from any node's machine.
///
/// By default, admin ports listen on loopback only. On n1's machine, the admin addresses of n2 and n3 therefore lead to
/// n1. For this reason, a node is identified by the name in its answer and not by its address, and a node that cannot
/// be reached directly is asked through another one, over the mesh.
package struct ClusterAdmin: Sendable {
    /// A node whose admin port can be reached from here.
    package struct Endpoint: Sendable {
        package var client: AdminClient
        package var report: StatusReport
        /// True if the node forwards requests and names the node that answered. Versions before feature level 2 do
        /// neither.
        var forwardsRequests: Bool
        package var name: String { report.node }

        /// True if other members can be asked through this one.
        var canReachPeers: Bool {
            forwardsRequests && report.mode == "cluster" && report.ready && report.featureLevel ?? 1 >= 2
        }
    }

    /// A node's report about itself, or the reason why there is none.
    package struct Answer: Sendable {
        package var node: ClusterConfiguration.Node
        package var report: StatusReport?
        /// Why there is no report.
        package var reason: String

        package init(node: ClusterConfiguration.Node, report: StatusReport? = nil, reason: String = "") {
            self.node = node
            self.report = report
            self.reason = reason
        }

        /// The node is running, but does not participate until it has reached its peers.
        package var isWaiting: Bool { reason.hasPrefix(AdminRoutes.waiting(node.id)) }
        /// A sentence that explains why the node has no report.
        package var absence: String { isWaiting ? reason : "\(node.id) does not answer: \(reason)" }
    }

    /// Why a node was not asked, or did not answer.
    struct Unreachable: Error, CustomStringConvertible { let description: String }

    package let configuration: ClusterConfiguration
    package private(set) var endpoints: [Endpoint] = []
    /// Admin addresses in the file at which no node answers, with the reasons.
    private var silent: [(client: AdminClient, reason: String)] = []

    /// The timeout of a forwarded command. A node answers it only when the change is on a disk, or agreed on.
    private static let commandTimeout = Interval.seconds(12)

    /// How long to wait for the remaining admin ports once a node that can forward requests has answered. A firewall
    /// that drops their packets would otherwise cost the whole timeout.
    private static let grace = Duration.milliseconds(500)

    /// Asks all known admin addresses at the same time. With `wanted`, returns as soon as that node has answered.
    package static func open(
        _ configuration: ClusterConfiguration,
        until wanted: String? = nil,
        timeout: Interval = .seconds(3)
    ) async -> ClusterAdmin {
        var cluster = ClusterAdmin(configuration: configuration)
        var clients: [AdminClient] = []
        let listed = configuration.nodes.compactMap { AdminClient(configuration, $0) }
        for client in await listed + AdminClient.discover(configuration) where !clients.contains(client) {
            clients.append(client)
        }
        await withTaskGroup(of: (Int, Result<Endpoint, any Error>)?.self) { group in
            for (index, client) in clients.enumerated() {
                group.addTask {
                    do {
                        let response = try await client.get("/status", timeout: timeout)
                        let report = try AdminClient.status(in: response)
                        return (
                            index,
                            .success(Endpoint(client: client, report: report, forwardsRequests: response.node != nil))
                        )
                    } catch {
                        return (index, .failure(error))
                    }
                }
            }
            var found: [(index: Int, endpoint: Endpoint)] = []
            var unanswered = clients.count
            while let answer = await group.next() {
                guard let (index, result) = answer else {
                    group.cancelAll()
                    continue
                }
                unanswered -= 1
                switch result {
                case .success(let endpoint):
                    found.append((index, endpoint))
                    guard endpoint.canReachPeers else { break }
                    group.addTask {
                        try? await Task.sleep(for: grace)
                        return nil
                    }
                case .failure(is CancellationError): cluster.silent.append((clients[index], AdminClient.silence))
                case .failure(let error): cluster.silent.append((clients[index], AdminClient.explain(error)))
                }
                if unanswered == 0 || wanted != nil && found.last?.endpoint.name == wanted { group.cancelAll() }
            }
            for (_, endpoint) in found.sorted(by: { $0.index < $1.index })
            where !cluster.endpoints.contains(where: { $0.name == endpoint.name }) {
                cluster.endpoints.append(endpoint)
            }
        }
        return cluster
    }

    private init(configuration: ClusterConfiguration) { self.configuration = configuration }

    /// Returns advice for when no node answers, or nil if one did and refused.
    package static func advice(_ configuration: ClusterConfiguration, _ reasons: [String]) -> String? {
        guard reasons.allSatisfy({ $0.contains(AdminClient.refused) || $0.contains(AdminClient.silence) }) else {
            return nil
        }
        if let name = configuration.discoveryName { return "Are the nodes running, and does \(name) resolve to them?" }
        let isLocal = ClusterConfiguration.Node.isLoopback(configuration.admin.host)
        guard isLocal, configuration.nodes.contains(where: { !ClusterConfiguration.Node.isLoopback($0.host) }) else {
            return "Is the cluster running? Try: vencejo cluster"
        }
        return "Admin ports accept only local connections (admin.host = \"\(configuration.admin.host)\"): run "
            + "this on a node's machine."
    }

    // MARK: Members

    /// The report of the best-informed node. Nil if no node of a cluster answers.
    private var best: StatusReport? {
        endpoints.map(\.report).filter { $0.mode == "cluster" && !$0.nodes.isEmpty }.max { one, other in
            func rank(_ report: StatusReport) -> (Int, UInt64, Int) {
                (report.ready ? 1 : 0, report.placementEpoch, report.controlLeader == report.node ? 1 : 0)
            }
            return rank(one) < rank(other)
        }
    }

    /// The relevant nodes: the cluster's members, and answering nodes that are about to join or have just left. Nodes
    /// in the file come first, in its order, and then the others by name. If no node reports the members, all nodes of
    /// the file.
    package var nodes: [ClusterConfiguration.Node] {
        guard let best else { return configuration.nodes }
        var known = best.nodes
        for report in endpoints.map(\.report) where !known.contains(where: { $0.name == report.node }) {
            if let own = report.nodes.first(where: { $0.name == report.node }) { known.append(own) }
        }
        let answering = endpoints.map(\.name)
        let listed = configuration.nodes.filter { node in
            answering.contains(node.id) || known.contains { $0.name == node.id }
        }
        let others = known.filter { configuration.node(id: $0.name) == nil }.map { member in
            var node = ClusterConfiguration.Node()
            node.id = member.name
            node.host = member.host
            node.zone = member.zone
            node.gatewayPort = member.gatewayPort
            return node
        }
        return listed + others.sorted { $0.id < $1.id }
    }

    // MARK: Requests to one node

    /// Returns the answer of the node `name`, asked directly or through another node.
    package func send(
        _ path: String,
        method: String = "GET",
        json: [UInt8] = [],
        to name: String,
        timeout: Interval = .seconds(3)
    ) async throws -> HTTPExchange.Response {
        func ask(_ client: AdminClient, _ path: String, _ timeout: Interval) async throws -> HTTPExchange.Response {
            try await client.send(method, path, json: json, timeout: timeout)
        }
        let named = "/nodes/\(name)\(path)"
        if let endpoint = endpoints.first(where: { $0.name == name }) {
            guard endpoint.forwardsRequests else { return try await ask(endpoint.client, path, timeout) }
            let response = try await ask(endpoint.client, named, timeout)
            if response.node == name { return response }
            throw Unreachable(description: "\(endpoint.client) is not \(name) any more")
        }
        var reasons: [String] = []
        for endpoint in endpoints where endpoint.forwardsRequests {
            do {
                let limit = method == "GET" ? timeout : ClusterAdmin.commandTimeout
                let response = try await ask(endpoint.client, named, limit)
                if response.node == name { return response }
                reasons.append(AdminRefusal(json: response.body)?.error ?? "\(endpoint.name) says \(response.status)")
                // That node has a link but did not answer. Other nodes would wait as long, and a change may have been
                // made.
                if response.status == 504 { break }
            } catch {
                reasons.append("\(endpoint.name): \(AdminClient.explain(error))")
            }
        }
        let reported = configuration.node(id: name) == nil ? best?.nodes.first { $0.name == name }?.admin : nil
        if let client = reported.flatMap(AdminClient.init(address:)) {
            // An older version reported this address, and another node may be listening there. Check the name first.
            if let report = try? await client.status(timeout: timeout), report.node == name {
                return try await ask(client, path, timeout)
            }
        }
        throw Unreachable(description: explain(name, reasons))
    }

    package func status(of name: String, timeout: Interval = .seconds(3)) async throws -> StatusReport {
        let response = try await send("/status", to: name, timeout: timeout)
        // For example, a node that has just started.
        guard response.status == 200 else {
            throw Unreachable(description: AdminRefusal(json: response.body)?.error ?? "status \(response.status)")
        }
        return try StatusReport(json: response.body)
    }

    private func explain(_ name: String, _ reasons: [String]) -> String {
        let own = configuration.node(id: name).flatMap { AdminClient(configuration, $0) }
        var parts: [String] = []
        if let own, let reason = silent.first(where: { $0.client == own })?.reason {
            parts.append("\(reason) (\(own))")
        }
        if !reasons.isEmpty {
            parts += reasons.prefix(1)
        } else if let endpoint = endpoints.first(where: { $0.client == own }) ?? endpoints.first {
            parts.append(
                "\(endpoint.client) is \(endpoint.name), which is too old to forward this: run the command on the "
                    + "machine of \(name), or upgrade \(endpoint.name)"
            )
        } else if own == nil {
            parts.append("its admin_port is 0 or not known, and no other node answers")
        }
        return parts.joined(separator: "; ")
    }

    // MARK: Requests to all nodes

    /// Returns every node's report about itself, or the reason why there is none.
    package func survey(timeout: Interval = .seconds(3)) async -> [Answer] {
        await each { node in
            if let endpoint = endpoints.first(where: { $0.name == node.id }) {
                return Answer(node: node, report: endpoint.report)
            }
            do {
                return Answer(node: node, report: try await status(of: node.id, timeout: timeout))
            } catch {
                return Answer(node: node, reason: AdminClient.explain(error))
            }
        }
    }

    /// Runs `body` for all nodes at the same time, and returns the results in the order of `nodes`.
    package func each<Value: Sendable>(
        _ body: @escaping @Sendable (ClusterConfiguration.Node) async -> Value
    ) async -> [Value] {
        await withTaskGroup(of: (Int, Value).self) { group in
            let nodes = nodes
            for (index, node) in nodes.enumerated() { group.addTask { (index, await body(node)) } }
            var answers: [(Int, Value)] = []
            for await answer in group { answers.append(answer) }
            return answers.sorted { $0.0 < $1.0 }.map(\.1)
        }
    }
}
