/// A primary and its standby in two network namespaces, and a cluster without a standby to compare with.
struct RegionScene {
    struct Site {
        let cluster: VencejoCluster
        fileprivate let binary: String
        fileprivate let configuration: String
        fileprivate let launcher: [String]

        func command(_ words: String...) -> [String] { launcher + [binary] + words + ["--config", configuration] }
        func signal(_ number: Int32) { for server in cluster.servers { server.signal(number) } }

        /// Waits until this standby has every partition, and is in contact with its primary.
        func awaitCopy() throws {
            func check() throws { try SystemTool.run(command("region", "status")) }
            if !Clock.wait(seconds: 60, every: 250, until: { (try? check()) != nil }) { try check() }
        }
    }

    /// Suits the balancer of `SDKClient`, which checks every second.
    static let moveClientsAfterSeconds = 3

    let unpaired: Site
    let primary: Site
    let standby: Site

    init(nodes: Int, partitions: Int, link: WideAreaLink, binary: String, workspace: Workspace) throws {
        let network = try FaultNetwork(nodes: 2)
        try link.install(in: network)
        let (certificate, key) = (workspace.path + "/region.crt", workspace.path + "/region.key")
        let request = "openssl req -x509 -newkey ed25519 -nodes -subj /CN=bench".split(separator: " ").map(String.init)
        try SystemTool.run(request + ["-keyout", key, "-out", certificate])
        let ports = (0..<nodes).map { UInt16(7950 + $0) }

        func site(_ name: String, side: Int, isPaired: Bool = true) throws -> Site {
            let place = VencejoCluster.Place(host: network.hosts[side], launcher: try network.launcher(side))
            let cluster = try VencejoCluster(
                name: name,
                nodeCount: nodes,
                binary: binary,
                workspace: workspace,
                places: Array(repeating: place, count: nodes)
            ) { file in
                file.partitions = partitions
                guard isPaired else { return }
                for (index, port) in ports.enumerated() { file.nodes[index].regionPort = port }
                file.region = """
                    initial_role = "\(name)"
                    peers = \(ports.map { "\(network.hosts[1 - side]):\($0)" })
                    address = "ws://\(place.host):\(file.nodes[0].gatewayPort)"
                    secret = "between-network-namespaces-only"
                    tls_ca = "\(certificate)"
                    tls_certificate = "\(certificate)"
                    tls_key = "\(key)"
                    lag_objective = "2s"
                    move_clients_after = "\(RegionScene.moveClientsAfterSeconds)s"
                    """
            }
            let configuration = "\(workspace.path)/\(name)/cluster.toml"
            return Site(cluster: cluster, binary: binary, configuration: configuration, launcher: place.launcher)
        }
        unpaired = try site("unpaired", side: 0, isPaired: false)
        primary = try site("primary", side: 0)
        standby = try site("standby", side: 1)
        try standby.awaitCopy()
    }
}
