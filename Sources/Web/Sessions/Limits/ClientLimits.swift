/// The limits on size and rate that can change while connections are open, other than those of namespaces.
struct ClientLimits {
    let maxSize: Int
    let publishQuota: (any PublishQuota)?
    let addressQuota: (any AddressQuota)?
    let upgradeRate: RateLimit?

    init(_ configuration: GatewayConfiguration) {
        maxSize = configuration.maxSize
        publishQuota = configuration.publishQuota
        addressQuota = configuration.addressQuota
        upgradeRate = configuration.upgradeRate
    }
}
