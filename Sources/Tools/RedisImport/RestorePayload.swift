import Keys

/// The payload of a RESTORE that a source has executed.
enum RestorePayload {
    /// The newest RDB version that a cluster accepts before `FeatureLevel.rdbDialects`.
    private static let newestVersion: UInt16 = 12

    /// Whether the payload's type number means what the importer takes it for. In the other dialect, it may not.
    static func hasKnownMeaning(_ payload: [UInt8]) -> Bool {
        guard let type = payload.first, let version = RedisDump.version(of: payload) else { return false }
        return RDBDialect(version: version).uses(type)
    }

    /// Returns the payload with a version that is no higher than its value needs.
    static func portable(_ payload: [UInt8]) -> [UInt8] {
        guard payload.count > RedisDump.footer, hasKnownMeaning(payload), var type = payload.first else {
            return payload
        }
        guard let version = RedisDump.version(of: payload), version > newestVersion else { return payload }
        var content = payload.dropFirst().dropLast(RedisDump.footer)
        var reader = RDBReader(content, limit: .max)
        if let pairs = reader.templateHash(type) { return RedisDump.payload(ofHash: pairs) }
        if type == RDBLayout.streamWithProducers, let items = RDBLayout.items(of: RDBLayout.stream) {
            var walker = RDBWalker(items)
            var end = 0
            let isWhole = try? content.withUnsafeBytes { try walker.advance($0, &end) }
            guard isWhole == true else { return payload }
            type = RDBLayout.stream
            content = content.prefix(end)
        }
        return RedisDump.payload(type, content)
    }
}
