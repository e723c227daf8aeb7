import ClusterConfiguration
import EventLoops
import Gateway
import NIOCore
import RESPServer
import Sessions

/// Passes reloaded limits on size and rate to the edges, where they apply to open connections too.
enum LiveLimits {
    static func follow(_ setup: NodeSetup, gateways: [GatewayShard], redis: RESPNode?) {
        setup.live.add([]) { [atStart = setup.configuration] new in
            let running = atStart.adoptingLimits(of: new)
            var gateway = GatewayConfiguration()
            gateway.setLimits(running, users: UserRates(running), addresses: AddressRates(running))
            return { [gateway] in
                for shard in gateways { shard.loop.loop.execute { shard.edge.adoptLimits(of: gateway) } }
                redis?.setMessageLimits(MessageLimits(running))
            }
        }
    }
}

extension ClusterConfiguration {
    /// Returns this configuration with those limits of `new` that need no restart. Buffers were sized for
    /// `limits.max_size` at startup, so it cannot grow beyond that.
    func adoptingLimits(of new: ClusterConfiguration) -> ClusterConfiguration {
        var running = self
        running.limits.maxSize = min(limits.maxSize, new.limits.maxSize)
        running.limits.publishesPerUser = new.limits.publishesPerUser
        running.limits.publishesPerAddress = new.limits.publishesPerAddress
        running.limits.upgradesPerSecond = new.limits.upgradesPerSecond
        running.limits.upgradesPerAddress = new.limits.upgradesPerAddress
        let changed = Dictionary(new.namespaces.map { ($0.prefix, $0) }) { $1 }
        for row in namespaces.indices {
            let namespace = changed[namespaces[row].prefix] ?? namespaces[row]
            running.namespaces[row].publishRate = namespace.publishRate
            running.namespaces[row].publishBurst = namespace.publishBurst
            running.namespaces[row].maxMessageSize = min(namespace.maxMessageSize, running.limits.maxSize)
        }
        for row in roles.indices {
            guard let role = new.roles.first(where: { $0.name == roles[row].name }) else { continue }
            running.roles[row].publishesPerUser = role.publishesPerUser
            running.roles[row].publishesPerAddress = role.publishesPerAddress
        }
        return running
    }
}

extension MessageLimits {
    init(_ configuration: ClusterConfiguration) {
        let largest = max(MessageLimits.leastDefault, configuration.limits.maxSize)
        self.init(
            configuration.namespaces.map { ($0.prefixBytes, $0.maxMessageSize > 0 ? $0.maxMessageSize : largest) },
            other: largest
        )
    }
}
