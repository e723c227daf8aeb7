import ClusterConfiguration

/// What an operator has chosen for a new cluster, and the configuration file that follows from it.
package struct ClusterPlan {
    package let machines: [Machine]
    package var name = "vencejo"
    package var origins: [String] = []
    package var proxies: [String] = []
    /// Names in every server certificate, besides the machine's own.
    package var serverNames: [String] = []
    package var configurationDirectory = "/etc/vencejo"
    package var dataDirectory = "/var/lib/vencejo/data"

    package init(_ machines: [Machine]) { self.machines = machines }

    /// The path of an installed file, quoted.
    func path(_ file: String) -> String { SettingText.quote("\(configurationDirectory)/\(file)") }

    var configuration: String {
        """
        # The same on every machine. Secrets are in secrets.env. `vencejo config settings` describes all settings.

        [cluster]
        name = \(SettingText.quote(name))
        # id = ""  # set it to the id that `vencejo status` shows, once the cluster has formed
        partitions = 64  # cannot be changed later
        replication_factor = 3

        [auth]
        default_access = "deny"
        origins = \(list(origins.isEmpty ? ["https://example.invalid"] : origins))  # sites whose pages may connect
        api_error_mode = "reply"  # what Centrifugo's API libraries expect

        [gateway]
        trusted_proxies = \(list(proxies))  # load balancers

        [tls]
        certificates = [\(path("server.crt"))]
        keys = [\(path("server.key"))]
        required = true

        [mesh]
        tls_ca = \(path("mesh-ca.crt"))
        tls_certificate = \(path("mesh.crt"))
        tls_key = \(path("mesh.key"))

        [admin]
        host = "\(machines.contains { $0.host.contains(":") } ? "::" : "0.0.0.0")"  # for Prometheus and health checks
        tls = true

        [limits]
        cursors_per_user = 100
        rooms_per_user = 1000

        \(machines.map(table).joined(separator: "\n"))
        # Clients may use only the rooms that their tokens name. Backends with the API key may use all rooms.
        [[namespace]]
        prefix = ""
        class = "guaranteed"
        store_redis_publishes = false  # a channel that only Redis clients use is plain Pub/Sub

        # To grant access by role:
        # [[namespace]]
        # prefix = "chat:"
        # class = "guaranteed"
        # subscribe_roles = ["member"]
        # publish_roles = ["member"]

        """
    }

    private func table(_ machine: Machine) -> String {
        """
        [[node]]
        id = \(SettingText.quote(machine.node))
        host = \(SettingText.quote(machine.host))
        zone = \(SettingText.quote(machine.zone))
        sentinel_port = 26379  # tells Redis clients without a load balancer which node to use
        data_dir = \(SettingText.quote("\(dataDirectory)/\(machine.node)"))

        """
    }

    private func list(_ items: [String]) -> String { "[\(items.map(SettingText.quote).joined(separator: ", "))]" }
}
