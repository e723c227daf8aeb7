import Primitives

/// The commands, keys and channels that a user may use together. Redis calls this a selector of an access control list.
/// A user may do what at least one of the selectors allows.
///
/// Rules are those of `ACL SETUSER` in Redis 7. Source: https://redis.io/docs/latest/commands/acl-setuser/
package struct AccessSelector: Equatable, Sendable {
    private struct KeyPattern: Equatable {
        let glob: Glob
        var reads: Bool
        var writes: Bool

        /// For example `~cache:*` or `%R~cache:*`.
        var text: [UInt8] { Array((reads && writes ? "~" : reads ? "%R~" : "%W~").utf8) + glob.pattern }
    }

    // Commands, by their numbers in the catalog.
    private var allowed: [UInt64]
    /// Commands that are only allowed with one of these first arguments, such as `select|0`.
    private var firstArguments: [Int: [[UInt8]]] = [:]
    /// True after `+@all`. Commands that a later release adds are then allowed, too.
    private var beginsWithAll = false
    /// The rules about commands since then, such as `-@dangerous`.
    private var commandRules: [String] = []

    private var allowsAllKeys = false
    private var keyPatterns: [KeyPattern] = []
    private var allowsAllChannels = false
    private var channelPatterns: [Glob] = []

    /// Allows nothing.
    package init(_ catalog: CommandCatalog) {
        allowed = Array(repeating: 0, count: (catalog.entries.count + 63) / 64)
    }

    /// True if nothing has to be checked.
    package var allowsEverything: Bool {
        beginsWithAll && commandRules.isEmpty && allowsAllKeys && allowsAllChannels
    }

    // MARK: Rules

    package mutating func apply(_ rule: [UInt8], _ catalog: CommandCatalog) throws(AccessRuleError) {
        let word = String(decoding: rule, as: UTF8.self).lowercased()
        switch word {
        case "allkeys", "~*": (allowsAllKeys, keyPatterns) = (true, [])
        case "resetkeys": (allowsAllKeys, keyPatterns) = (false, [])
        case "allchannels", "&*": (allowsAllChannels, channelPatterns) = (true, [])
        case "resetchannels": (allowsAllChannels, channelPatterns) = (false, [])
        case "allcommands", "+@all": allowCommands(true)
        case "nocommands", "-@all": allowCommands(false)
        default:
            switch rule.first {
            case UInt8(ascii: "~"), UInt8(ascii: "%"): try allowKeys(rule)
            case UInt8(ascii: "&"): try allowChannels(Array(rule.dropFirst()))
            case UInt8(ascii: "+"), UInt8(ascii: "-"): try allowCommands(word, catalog)
            default: throw .syntax
            }
        }
    }

    private mutating func allowKeys(_ rule: [UInt8]) throws(AccessRuleError) {
        if allowsAllKeys { throw .afterAllKeys }
        guard let tilde = rule.firstIndex(of: UInt8(ascii: "~")) else { throw .syntax }
        let letters = String(decoding: rule[..<tilde].dropFirst(), as: UTF8.self).uppercased()
        guard tilde == 0 || ["R", "W", "RW", "WR"].contains(letters) else { throw .syntax }
        let glob = Glob(try AccessSelector.pattern(Array(rule[(tilde + 1)...])))
        let (reads, writes) = (tilde == 0 || letters.contains("R"), tilde == 0 || letters.contains("W"))
        if let known = keyPatterns.firstIndex(where: { $0.glob == glob }) {
            if reads { keyPatterns[known].reads = true }
            if writes { keyPatterns[known].writes = true }
        } else {
            keyPatterns.append(KeyPattern(glob: glob, reads: reads, writes: writes))
        }
        // `%RW~*`, or `%R~*` with `%W~*`, is written as `~*`, and so has to be the same.
        if glob.matchesAll, keyPatterns.contains(where: { $0.glob == glob && $0.reads && $0.writes }) {
            allowsAllKeys = true
            keyPatterns = []
        }
    }

    private mutating func allowChannels(_ pattern: [UInt8]) throws(AccessRuleError) {
        if allowsAllChannels { throw .afterAllChannels }
        let glob = Glob(try AccessSelector.pattern(pattern))
        if !channelPatterns.contains(glob) { channelPatterns.append(glob) }
    }

    private static func pattern(_ text: [UInt8]) throws(AccessRuleError) -> [UInt8] {
        if hasSpaces(text) { throw .syntax }
        return text
    }

    /// Names and patterns are separated by spaces in a user's ACL rules.
    package static func hasSpaces(_ text: [UInt8]) -> Bool { text.contains { $0 == 0 || $0 == 32 || 9...13 ~= $0 } }

    // MARK: Rules about commands

    private mutating func allowCommands(_ all: Bool) {
        for word in allowed.indices { allowed[word] = all ? .max : 0 }
        beginsWithAll = all
        commandRules = []
        firstArguments = [:]
    }

    private mutating func allowCommands(_ rule: String, _ catalog: CommandCatalog) throws(AccessRuleError) {
        let isAllowed = rule.hasPrefix("+")
        let name = String(rule.dropFirst())
        if name.hasPrefix("@") {
            guard let category = Command.Categories(word: String(name.dropFirst())) else { throw .unknownCommand }
            for number in catalog.entries.indices where catalog.entries[number].categories.contains(category) {
                set(number, isAllowed, catalog)
            }
        } else if let number = catalog.number(of: name) {
            set(number, isAllowed, catalog)
        } else {
            guard isAllowed else { throw .unknownCommand }
            try allowFirstArgument(name, catalog)
        }
        // A rule replaces those about the same command and its subcommands, so that the list does not grow for ever.
        commandRules.removeAll { $0.dropFirst() == name || $0.dropFirst().hasPrefix(name + "|") }
        commandRules.append(rule)
    }

    private mutating func set(_ number: Int, _ isAllowed: Bool, _ catalog: CommandCatalog) {
        firstArguments[number] = nil
        for number in [number] + catalog.entries[number].subcommands {
            let bit = UInt64(1) << UInt64(number % 64)
            if isAllowed { allowed[number / 64] |= bit } else { allowed[number / 64] &= ~bit }
        }
    }

    /// For example `select|0`.
    private mutating func allowFirstArgument(_ rule: String, _ catalog: CommandCatalog) throws(AccessRuleError) {
        guard let bar = rule.lastIndex(of: "|"), let number = catalog.number(of: String(rule[..<bar])) else {
            throw .unknownCommand
        }
        let word = Array(rule[rule.index(after: bar)...].utf8)
        if rule[..<bar].contains("|") { throw .argumentOfSubcommand }
        if word.isEmpty || AccessSelector.hasSpaces(word) { throw .syntax }
        guard catalog.entries[number].subcommands.isEmpty else { throw .unknownCommand }
        // In the order of the rules, of which a repeated one moves to the end.
        firstArguments[number, default: []].removeAll { $0 == word }
        firstArguments[number, default: []].append(word)
    }

    // MARK: Text

    /// For example `+@all -@dangerous`.
    package var commandsText: String {
        ([beginsWithAll ? "+@all" : "-@all"] + commandRules).joined(separator: " ")
    }

    package var keysText: [UInt8] {
        allowsAllKeys ? Array("~*".utf8) : Array(keyPatterns.map(\.text).joined(separator: [32]))
    }

    package var channelsText: [UInt8] {
        allowsAllChannels
            ? Array("&*".utf8)
            : Array(channelPatterns.map { [UInt8(ascii: "&")] + $0.pattern }.joined(separator: [32]))
    }

    /// Everything as rules, in the order of `ACL LIST`.
    package var text: [UInt8] { text(commandsText) }

    private func text(_ commands: String) -> [UInt8] {
        let channels = allowsAllChannels ? [] : [Array("resetchannels".utf8)]
        let parts = [keysText] + channels + [channelsText, Array(commands.utf8)]
        return Array(parts.filter { !$0.isEmpty }.joined(separator: [32]))
    }

    /// The same for the calls of scripts. It names each command, because the replicas may run versions with different
    /// commands in a category.
    package func textForScripts(_ catalog: CommandCatalog) -> [UInt8] {
        // A rule for a command with subcommands would stand for all of them.
        let callable = catalog.entries.indices.filter {
            catalog.entries[$0].isForScripts && catalog.entries[$0].subcommands.isEmpty
        }
        let (yes, no) = (callable.filter(isAllowed), callable.filter { !isAllowed($0) })
        let isShorter = no.count < yes.count
        var rules = [isShorter ? "+@all" : "-@all"]
        rules += (isShorter ? no : yes).map { (isShorter ? "-" : "+") + catalog.entries[$0].name }
        for (number, words) in firstArguments.sorted(by: { $0.key < $1.key }) where catalog.entries[number].isForScripts
        {
            rules += words.map { "+\(catalog.entries[number].name)|\(String(decoding: $0, as: UTF8.self))" }
        }
        return text(rules.joined(separator: " "))
    }

    // MARK: Checks

    private func isAllowed(_ number: Int) -> Bool { allowed[number / 64] & 1 << UInt64(number % 64) != 0 }

    /// Returns what this selector does not allow of a call, or nil.
    ///
    /// - Parameters:
    ///   - number: that of the command or subcommand in the catalog.
    ///   - arguments: begin with the command's name.
    package func refusal(_ number: Int, _ command: Command, _ arguments: [[UInt8]]) -> AccessRefusal? {
        guard command.flags.contains(.noAuth) || mayCall(number, arguments) else { return .command }
        if !allowsAllKeys {
            for key in command.keyPositions(arguments) ?? [] where !key.flags.contains(.notKey) {
                if !mayUse(arguments[key.index], key.flags) { return .key(at: key.index) }
            }
        }
        if !allowsAllChannels, let (places, isPattern) = ChannelArguments.find(command.name, count: arguments.count) {
            for place in places where !mayUse(channel: arguments[place], isPattern: isPattern) {
                return .channel(at: place)
            }
        }
        return nil
    }

    func mayCall(_ number: Int, _ arguments: [[UInt8]]) -> Bool {
        if isAllowed(number) { return true }
        guard arguments.count > 1, let words = firstArguments[number] else { return false }
        let word = arguments[1].map(KeyCommands.lower)
        return words.contains(word)
    }

    /// True if one rule allows writing all keys that match.
    package func mayRemove(_ keys: NamePattern) -> Bool {
        if allowsAllKeys { return true }
        if keys.isExact { return mayUse(keys.head, .delete) }
        return keyPatterns.contains { $0.writes && NamePattern(glob: $0.glob.pattern)?.covers(keys) == true }
    }

    private func mayUse(_ key: [UInt8], _ use: KeySpecification.Flags) -> Bool {
        let reads = use.contains(.access)
        let writes = !use.isDisjoint(with: [.insert, .delete, .update])
        return keyPatterns.contains { ($0.reads || !reads) && ($0.writes || !writes) && $0.glob.matches(key) }
    }

    /// A pattern is allowed only if it is literally one of those here.
    package func mayUse(channel: [UInt8], isPattern: Bool) -> Bool {
        allowsAllChannels
            || channelPatterns.contains { isPattern ? $0.pattern == channel : $0.matches(channel) }
    }

    /// True if every key may be read, as `SORT` with `BY` or `GET` does.
    package var mayReadEveryKey: Bool { allowsAllKeys || keyPatterns.contains { $0.reads && $0.glob.matchesAll } }
}

/// What a user may not do. If several selectors refuse a call, the greatest refusal is the one to report: that of the
/// selector that allows most of the call.
package enum AccessRefusal: Comparable, Sendable {
    case command
    /// The argument is a key that the user may not use in this way.
    case key(at: Int)
    case channel(at: Int)
}

/// Where the names of channels are among a command's arguments.
enum ChannelArguments {
    static func find(_ command: String, count: Int) -> (places: Range<Int>, isPattern: Bool)? {
        switch command {
        case "publish", "spublish": (1..<min(2, count), false)
        case "subscribe", "ssubscribe": (1..<count, false)
        case "psubscribe": (1..<count, true)
        default: nil
        }
    }
}

/// Why a rule is refused. The messages are Redis's.
package enum AccessRuleError: Error {
    case syntax
    case unknownCommand
    case argumentOfSubcommand
    case afterAllKeys
    case afterAllChannels

    package var text: String {
        switch self {
        case .syntax: "Syntax error"
        case .unknownCommand: "Unknown command or category name in ACL"
        case .argumentOfSubcommand: "Allowing first-arg of a subcommand is not supported"
        case .afterAllKeys:
            "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have any effect. "
                + "Try 'resetkeys' to start with an empty list of patterns"
        case .afterAllChannels:
            "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not have any "
                + "effect. Try 'resetchannels' to start with an empty list of channels"
        }
    }
}
