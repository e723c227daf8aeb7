/// Decides which slow or failed Redis commands are reported to operators, in metrics and in `vencejo events` (the
/// kinds `slow_commands` and `redis_errors`). Errors that are part of a client library's routine are not.
enum CommandTrouble {
    /// A command that takes at least this long is reported as slow.
    static let slowMicroseconds: UInt64 = 100_000

    /// Errors that are not reported. `NOAUTH` and `NOPERM` are counted separately, as refusals. Client libraries
    /// provoke the others on purpose.
    private static let routineErrors: [[UInt8]] = [
        "NOSCRIPT", "MOVED", "ASK", "BUSYGROUP", "ERR unknown subcommand", "NOAUTH", "NOPERM",
    ].map { Array("-\($0) ".utf8) }

    /// Describes an error reply without the arguments that it quotes. Returns nil for one of the `routineErrors`.
    ///
    /// - Parameter command: the command's name, or nil if the command is unknown.
    static func reason(_ reply: some Collection<UInt8>, to command: String?) -> String? {
        guard !routineErrors.contains(where: { reply.starts(with: $0) }) else { return nil }
        let end = command == nil ? UInt8(ascii: ",") : UInt8(ascii: "'")
        let text = String(decoding: reply.dropFirst().prefix(100).prefix { $0 != 13 && $0 != end }, as: UTF8.self)
        return command.map { "\($0): \(text)" } ?? text
    }
}
