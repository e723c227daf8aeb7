import ClusterConfiguration
import Testing

@Suite struct RegionSectionTests {
    private func load(_ environment: [String: String], port: Int = 7950) throws -> ClusterConfiguration {
        let text = """
            [cluster]
            replication_factor = 1
            secret = "the-secret-of-the-cluster"
            [region]
            peers = ["west.example.com", "[::1]:7951"]
            address = "wss://east.example.com"
            secret = "the-secret-of-both-regions"
            tls_ca = "ca.pem"
            tls_certificate = "c.pem"
            tls_key = "k.pem"
            [[node]]
            id = "a"
            data_dir = "d"
            region_port = \(port)
            """
        return try ClusterConfiguration.load(text: text, path: "c.toml", environment: environment)
    }

    @Test(
        "a setting that cannot work is refused by name",
        arguments: [
            ("peers", "https://west"), ("peers", "west:0"), ("peer_id", "12"), ("secret", "short"),
            ("secret", "the-secret-of-the-cluster"), ("secondary_secret", "short"),
        ]
    )
    func refusals(key: String, value: String) {
        let error = #expect(throws: ConfigurationError.self) { try load(["VENCEJO_REGION_" + key.uppercased(): value]) }
        #expect(error?.problems.count == 1)
        #expect(error?.problems.first?.description.lowercased().contains(key) == true)
    }

    @Test("the region port is open only with peers, must be free, and needs a strong secret in production")
    func listener() throws {
        #expect(throws: ConfigurationError.self) { try load([:], port: 8000) }
        #expect(try !load([:]).listenerOpenings.map(\.key).contains("region.secret"))
        var configuration = try load(["VENCEJO_REGION_SECRET": String(repeating: "a", count: 32)])
        #expect(configuration.listenerOpenings.map(\.key).contains("region.secret"))
        configuration.region.peers = []
        #expect(!configuration.activeListeners.map(\.kind).contains(.region))
    }
}
