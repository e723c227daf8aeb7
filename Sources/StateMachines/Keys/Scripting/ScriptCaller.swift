import Primitives
import RESP

/// The user who runs a script, with rules that limit what the script may call. Every replica checks the same rules,
/// which come with the command.
package struct ScriptCaller: Sendable {
    /// The hidden command that carries them: `.as selector [selector …] command [argument …]`, with the number of
    /// selectors before them.
    package static let command = Array(".as".utf8)

    private let selectors: [AccessSelector]

    /// Wraps a call so that it runs with the permissions of these selectors.
    package static func limiting(_ arguments: [[UInt8]], to selectors: [[UInt8]]) -> [[UInt8]] {
        [command, Decimal.bytes(of: Int64(selectors.count))] + selectors + arguments
    }

    /// The hidden command that asks for the calls of a script: `.notify command [argument …]`.
    private static let telling = Array(".tell".utf8)

    /// Wraps a call so that its script reports the commands it runs. Since feature level 3.
    package static func telling(_ arguments: [[UInt8]]) -> [[UInt8]] { [telling] + arguments }

    /// Returns a call without what `limiting`, `telling` and `ChannelLimits` have added.
    package static func plain(_ arguments: [[UInt8]]) -> [[UInt8]] {
        if arguments.first == ChannelLimits.command { return plain(Array(arguments.dropFirst(2))) }
        if arguments.first == telling { return plain(Array(arguments.dropFirst())) }
        guard arguments.first == command, arguments.count > 2, let count = Decimal.integer(arguments[1]) else {
            return arguments
        }
        return Array(arguments.dropFirst(2 + Int(clamping: max(0, count))))
    }

    init(_ texts: some Sequence<[UInt8]>) {
        selectors = texts.map { text in
            var selector = AccessSelector(.ofScripts)
            // A command that is unknown here cannot be called here.
            for rule in text.split(separator: 32) { try? selector.apply(Array(rule), .ofScripts) }
            return selector
        }
    }

    /// Returns why the script may not make this call, and what ACL LOG says of it, or nil. `name` is that of the
    /// command or subcommand.
    func refusal(
        _ name: String,
        _ command: Command?,
        _ arguments: [[UInt8]]
    ) -> (text: String, entry: ScriptNote?)? {
        guard let number = CommandCatalog.ofScripts.number(of: name) else { return nil }
        var worst = AccessRefusal.command
        var isAllowed = false
        for selector in selectors {
            guard let refusal = refusal(selector, number, name, command, arguments) else {
                if selector.mayReadEveryKey || name != "sort" && name != "sort_ro" { return nil }
                isAllowed = true
                continue
            }
            worst = max(worst, refusal)
        }
        if isAllowed { return SortOptions.refusal(arguments).map { ($0, nil) } }
        let user = "The user executing the script can't"
        return switch worst {
        case .command: ("\(user) run this command or subcommand", ScriptNote.refused(.command, name.utf8))
        case .key(let place):
            (
                "\(user) access at least one of the keys mentioned in the command arguments",
                ScriptNote.refused(.key, arguments[place])
            )
        case .channel(let place):
            ("\(user) publish to the channel mentioned in the command", ScriptNote.refused(.channel, arguments[place]))
        }
    }

    private func refusal(
        _ selector: AccessSelector,
        _ number: Int,
        _ name: String,
        _ command: Command?,
        _ arguments: [[UInt8]]
    ) -> AccessRefusal? {
        if let command { return selector.refusal(number, command, arguments) }
        guard selector.mayCall(number, arguments) else { return .command }
        let isRefused =
            ScriptRun.publishing.contains(name) && arguments.count > 1
            && !selector.mayUse(channel: arguments[1], isPattern: false)
        return isRefused ? .channel(at: 1) : nil
    }
}

extension Keyspace {
    /// Runs the command, and notes what its script calls.
    mutating func runReportingCalls(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        guard call.count > 1 else { throw .syntax }
        let engine = scriptEngine()
        engine.reportsCalls = true
        defer { engine.reportsCalls = false }
        execute(call.inner(after: 1), &reply)
    }

    /// Runs the command that follows the rules, which apply to the calls of its script.
    mutating func runLimited(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        guard let count = Decimal.integer(call[1]), count > 0, count < call.count - 2 else { throw .syntax }
        let command = 2 + Int(count)
        let engine = scriptEngine()
        engine.limit(to: call.arguments.part(2..<command))
        defer { engine.caller = nil }
        execute(call.inner(after: command), &reply)
    }
}
