import Keys

/// The payload of a RESTORE that a source has executed.
enum RestorePayload {
    /// The newest RDB version that nodes accept in a payload.
    private static let newestVersion = 12

    /// Returns the payload as nodes read it: newer servers write the same values with a higher version.
    static func portable(_ payload: [UInt8]) -> [UInt8] {
        guard payload.count > RedisDump.footer, var type = payload.first else { return payload }
        let footer = payload.suffix(RedisDump.footer)
        let version = Int(footer[footer.startIndex]) | Int(footer[footer.startIndex + 1]) << 8
        guard version > newestVersion else { return payload }
        var content = payload.dropFirst().dropLast(RedisDump.footer)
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
