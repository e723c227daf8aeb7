import ClusterConfiguration
import Gateway
import Primitives

extension ConnectionCounts {
    /// Returns nil if no such limit is configured.
    package convenience init?(_ configuration: ClusterConfiguration) {
        let limits = configuration.limits
        guard limits.connectionsPerAddress > 0 || limits.connectionsPerUser > 0 || !configuration.roles.isEmpty else {
            return nil
        }
        self.init(
            perAddress: limits.connectionsPerAddress,
            perUser: limits.connectionsPerUser,
            roles: RoleLimits(configuration),
            proxies: configuration.gateway.trustedProxies.compactMap { IPNetwork($0) }
        )
    }
}

extension UserRates {
    /// Returns nil if no such limit is configured.
    package convenience init?(_ configuration: ClusterConfiguration) {
        let perSecond = configuration.limits.publishesPerUser
        guard perSecond > 0 || configuration.roles.contains(where: { $0.publishesPerUser > 0 }) else { return nil }
        self.init(perSecond: perSecond, roles: RoleLimits(configuration))
    }
}

extension AddressRates {
    /// Returns nil if no such limit is configured.
    package convenience init?(_ configuration: ClusterConfiguration) {
        let upgrades = configuration.limits.upgradesPerAddress
        let publishes = configuration.limits.publishesPerAddress
        guard upgrades > 0 || publishes > 0 || configuration.roles.contains(where: { $0.publishesPerAddress > 0 })
        else {
            return nil
        }
        let proxies = configuration.gateway.trustedProxies.compactMap { IPNetwork($0) }
        self.init(upgrades: upgrades, publishes: publishes, roles: RoleLimits(configuration), proxies: proxies)
    }
}

extension RoleLimits {
    fileprivate init(_ configuration: ClusterConfiguration) {
        let rows = configuration.roles.map { role in
            let row = Row(
                connections: role.connections,
                connectionsPerUser: role.connectionsPerUser,
                publishesPerUser: role.publishesPerUser,
                publishesPerAddress: role.publishesPerAddress
            )
            return (role.name, row)
        }
        self.init(Dictionary(rows) { $1 })
    }
}
