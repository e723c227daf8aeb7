import ClientProtocol

/// The limits on size and rate that can change while connections are open, other than those of namespaces.
struct ClientLimits {
    let maxSize: Int
    /// What a client's rooms may add to a command or the head of a request: their names, positions and token.
    let roomBytes: Int
    /// The largest frame of Centrifugo's protocol. SDKs resume all their subscriptions in one.
    let frameBytes: Int
    let protocols: ClientProtocolLimits
    let publishQuota: (any PublishQuota)?
    let addressQuota: (any AddressQuota)?
    let upgradeRate: RateLimit?

    init(_ configuration: GatewayConfiguration) {
        maxSize = configuration.maxSize
        // A client with too many rooms is told so, rather than that its message is too large.
        let rooms = max(configuration.roomsPerConnection, 1024)
        roomBytes = rooms << 10
        frameBytes = maxSize + max(2 * roomBytes, 16 << 20)
        var limits = ClientProtocolLimits()
        limits.channel = configuration.roomNameBytes
        limits.base64JSON = configuration.base64JSON
        (limits.command, limits.roomBytes, limits.positions) = (maxSize, roomBytes, 4 * rooms)
        protocols = limits
        publishQuota = configuration.publishQuota
        addressQuota = configuration.addressQuota
        upgradeRate = configuration.upgradeRate
    }
}
