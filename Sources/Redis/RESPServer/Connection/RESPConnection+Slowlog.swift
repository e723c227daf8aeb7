import Primitives

extension RESPConnection {
    /// `shortened` returns the command as SLOWLOG keeps it.
    func noteSlow(_ microseconds: UInt64, _ shortened: @autoclosure () -> [[UInt8]]) {
        guard isSlow(microseconds) else { return }
        let arguments = shortened()
        guard let name = arguments.first else { return }
        // AUTH and HELLO contain passwords. EXEC is left out, as in Redis.
        let word = String(decoding: name, as: UTF8.self).lowercased()
        guard word != "exec", word != "auth", word != "hello" else { return }
        addSlow(microseconds, .arguments(CommandSecrets.redacted(arguments)))
    }

    func noteSlow(_ microseconds: UInt64, publish excerpt: PublishExcerpt) {
        addSlow(microseconds, .publish(excerpt))
    }

    func isSlow(_ microseconds: UInt64) -> Bool {
        let threshold = shard.settings.slowerThan
        return threshold >= 0 && microseconds >= UInt64(threshold)
    }

    private func addSlow(_ microseconds: UInt64, _ shown: RESPNode.SlowCommand.Shown) {
        shard.node.addSlow(
            RESPNode.SlowCommand(
                id: 0,
                time: shard.wall / 1000,
                microseconds: microseconds,
                shown: shown,
                address: client.address,
                name: client.name
            )
        )
    }

    static let shownBytes = 128

    /// Shortens an argument of `length` bytes that begins like `start`.
    static func shortened(_ start: some Collection<UInt8>, length: Int) -> [UInt8] {
        let shown = [UInt8](start.prefix(min(length, shownBytes)))
        return length > shownBytes ? shown + "... (\(length - shownBytes) more bytes)".utf8 : shown
    }

    /// Shortens a command to 32 arguments of 128 bytes, as SLOWLOG keeps it.
    static func shortened<Argument: Collection<UInt8>>(_ arguments: [Argument]) -> [[UInt8]] {
        var kept = arguments.prefix(arguments.count > 32 ? 31 : 32).map { shortened($0, length: $0.count) }
        if arguments.count > 32 { kept.append(Array("... (\(arguments.count - 31) more arguments)".utf8)) }
        return kept
    }
}
