import Keys
import Primitives
import RESP

/// The subcommands of ACL.
extension CommandContext {
    func acl(_ arguments: [[UInt8]]) {
        switch subcommand {
        case "whoami": reply.bulk(user.name)
        case "users":
            let users = shard.users.all
            reply.array(users.count)
            for user in users { reply.bulk(user.name) }
        case "list":
            let users = shard.users.all
            reply.array(users.count)
            for user in users { reply.bulk(Array("user ".utf8) + user.name + [32] + user.text) }
        case "getuser":
            guard let user = shard.users[arguments[2]] else { return reply.null() }
            write(user)
        case "setuser": setUser(arguments)
        case "deluser": deleteUsers(Array(arguments.dropFirst(2)))
        case "dryrun": dryRun(arguments)
        case "genpass": makePassword(arguments)
        case "log": showAccessLog(arguments)
        case "cat": showCategories(arguments)
        // Nothing to do: every change is durable on all nodes before it is acknowledged.
        case "load", "save": reply.ok()
        default: help("ACL", CommandContext.aclHelp)
        }
    }

    private static let aclHelp = [
        "CAT [<category>]", "    List all commands that belong to <category>, or all command categories",
        "    when no category is specified.", "DELUSER <username> [<username> ...]", "    Delete a list of users.",
        "DRYRUN <username> <command> [<arg> ...]",
        "    Returns whether the user can execute the given command without executing the command.",
        "GETUSER <username>", "    Get the user's details.", "GENPASS [<bits>]",
        "    Generate a secure 256-bit user password. The optional `bits` argument can",
        "    be used to specify a different size.", "LIST", "    Show users details in config file format.", "LOAD",
        "    Accepted. Users are always up to date.", "LOG [<count> | RESET]",
        "    Show the ACL log entries of this node.",
        "SAVE", "    Accepted. Users are always saved.", "SETUSER <username> <attribute> [<attribute> ...]",
        "    Create or modify a user with the specified attributes.", "USERS", "    List all the registered usernames.",
        "WHOAMI", "    Return the current connection username.",
    ]

    private func write(_ user: RedisUser) {
        reply.map(6)
        reply.bulk("flags")
        reply.set(user.flags.count)
        for flag in user.flags { reply.bulk(flag) }
        reply.bulk("passwords")
        reply.array(user.rules.passwords.count)
        for password in user.rules.passwords { reply.bulk(password) }
        write(user.rules.selectors[0])
        reply.bulk("selectors")
        reply.array(user.rules.selectors.count - 1)
        for selector in user.rules.selectors.dropFirst() {
            reply.map(3)
            write(selector)
        }
    }

    private func write(_ selector: AccessSelector) {
        reply.bulk("commands")
        reply.bulk(selector.commandsText)
        reply.bulk("keys")
        reply.bulk(selector.keysText)
        reply.bulk("channels")
        reply.bulk(selector.channelsText)
    }

    // MARK: Changes

    private func setUser(_ arguments: [[UInt8]]) {
        let name = arguments[2]
        // The rules may contain passwords, which SLOWLOG must not show.
        redact(after: 3)
        guard !AccessSelector.hasSpaces(name), !name.isEmpty, name.count <= RESPSettings.userNameMax else {
            return fail(
                name.isEmpty || name.count > RESPSettings.userNameMax
                    ? "ERR a username must have 1 to \(RESPSettings.userNameMax) bytes"
                    : "ERR Usernames can't contain spaces or null characters"
            )
        }
        // Each rule is compared with those before it, so the cost is quadratic.
        guard arguments.count - 3 <= RESPSettings.userRulesMax else {
            return fail("ERR too many rules in one command: at most \(RESPSettings.userRulesMax)")
        }
        let digest = shard.node.actions.digest
        changeUsers { users throws(RedisUser.RuleRefusal) in
            let user = users[name] ?? RedisUser(name)
            let changed = try user.changed(by: arguments.dropFirst(3), digest: digest)
            let isSame = users[name] != nil && changed.rules == user.rules
            return isSame ? [] : [RESPUserChange(name: name, rules: changed.text)]
        } done: { _ in
            self.reply.ok()
        }
    }

    private func deleteUsers(_ names: [[UInt8]]) {
        if names.contains(RedisUser.defaultName) { return fail("ERR The 'default' user cannot be removed") }
        changeUsers { users in
            Set(names).filter { users[$0] != nil }.sorted { $0.lexicographicallyPrecedes($1) }
                .map { RESPUserChange(name: $0, rules: nil) }
        } done: { count in
            self.reply.integer(count)
        }
    }

    // MARK: Queries

    private func dryRun(_ arguments: [[UInt8]]) {
        func shown(_ word: [UInt8]) -> String { String(decoding: word.prefix(128), as: UTF8.self) }
        guard let user = shard.users[arguments[2]] else { return fail("ERR User '\(shown(arguments[2]))' not found") }
        let call = Array(arguments.dropFirst(3))
        let row = call[0].withUnsafeBytes { registry.find($0) }
        guard let row,
            registry.commands[row].subcommands.isEmpty
                || call.count > 1 && registry.commands[row].subcommand(call[1]) != nil
        else { return fail("ERR Command '\(shown(call[0]))' not found") }
        let (command, number) = registry.aclSubject(row, call.count > 1 ? call[1] : [])
        guard command.accepts(argumentCount: call.count) else {
            return fail("ERR wrong number of arguments for '\(command.name)' command")
        }
        let who = "This user has no permissions to"
        switch user.refusal(number, command, call) {
        case nil: reply.ok()
        case .command: reply.bulk("\(who) run the '\(command.name)' command")
        case .key(let index): reply.bulk("\(who) access the '\(shown(call[index]))' key")
        case .channel(let index): reply.bulk("\(who) access the '\(shown(call[index]))' channel")
        }
    }

    private func makePassword(_ arguments: [[UInt8]]) {
        var bits: Int64 = 256
        if arguments.count > 2 {
            guard arguments.count == 3, let number = Decimal.integer(arguments[2]) else {
                return fail("ERR value is not an integer or out of range")
            }
            bits = number
        }
        guard 1...4096 ~= bits else {
            return fail(
                "ERR ACL GENPASS argument must be the number of bits for the output password, "
                    + "a positive number up to 4096"
            )
        }
        var generator = SystemRandomNumberGenerator()
        let digits = Array("0123456789abcdef".utf8)
        reply.bulk((0..<(bits + 3) / 4).map { _ in digits[Int(generator.next() & 15)] })
    }

    private func showAccessLog(_ arguments: [[UInt8]]) {
        var count: Int64 = 10
        if arguments.count > 2 {
            if arguments.count == 3, Call.equals(arguments[2], "reset") {
                shard.node.resetAccessLog()
                return reply.ok()
            }
            guard arguments.count == 3, let number = Decimal.integer(arguments[2]) else {
                return fail("ERR value is not an integer or out of range")
            }
            count = max(0, number)
        }
        let entries = shard.node.accessLog.prefix(Int(clamping: count))
        reply.array(entries.count)
        for entry in entries {
            reply.map(7)
            reply.bulk("count")
            reply.integer(entry.count)
            reply.bulk("reason")
            reply.bulk(entry.reason.rawValue)
            reply.bulk("context")
            reply.bulk(entry.context.rawValue)
            reply.bulk("object")
            reply.bulk(entry.object)
            reply.bulk("username")
            reply.bulk(entry.user)
            reply.bulk("age-seconds")
            reply.double(Double(shard.wall - min(shard.wall, entry.time)) / 1000)
            reply.bulk("client-info")
            reply.bulk(entry.client)
        }
    }

    private func showCategories(_ arguments: [[UInt8]]) {
        guard arguments.count < 4 else {
            return fail("ERR unknown subcommand or wrong number of arguments for 'CAT'. Try ACL HELP.")
        }
        guard arguments.count > 2 else {
            reply.array(Command.Categories.words.count)
            for word in Command.Categories.words { reply.bulk(word) }
            return
        }
        guard let category = Command.Categories(word: word(arguments[2])) else {
            return fail("ERR Unknown category '\(String(decoding: arguments[2].prefix(128), as: UTF8.self))'")
        }
        let names = registry.catalog.names(in: category).filter { name in
            let command = Array(name.utf8.prefix { $0 != UInt8(ascii: "|") })
            return command.withUnsafeBytes { registry.find($0) }.map(listenerRole.shows) == true
        }
        reply.array(names.count)
        for name in names { reply.bulk(name) }
    }
}
