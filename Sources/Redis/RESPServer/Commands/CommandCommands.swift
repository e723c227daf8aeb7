import Keys
import Primitives
import RESP

/// The subcommands of COMMAND.
extension CommandContext {
    func command(_ arguments: [[UInt8]]) {
        guard arguments.count > 1 else {
            let all = visibleRows
            reply.array(all.count)
            for row in all { describe(registry.commands[row]) }
            return
        }
        switch subcommand {
        case "count": reply.integer(visibleRows.count)
        case "info": commandInfo(Array(arguments.dropFirst(2)))
        case "docs": commandDocs(Array(arguments.dropFirst(2)))
        case "list": commandList(arguments)
        case "getkeys": commandKeys(Array(arguments.dropFirst(2)), withFlags: false)
        case "getkeysandflags": commandKeys(Array(arguments.dropFirst(2)), withFlags: true)
        default:
            help(
                "COMMAND",
                [
                    "(no subcommand)", "    Return details about all Redis commands.", "COUNT",
                    "    Return the total number of commands in this Redis server.", "LIST",
                    "    Return a list of all commands in this Redis server.", "INFO [<command-name> ...]",
                    "    Return details about multiple Redis commands.",
                    "    If no command names are given, documentation details for all", "    commands are returned.",
                    "DOCS [<command-name> ...]", "    Return documentation details about multiple Redis commands.",
                    "    If no command names are given, documentation details for all", "    commands are returned.",
                    "GETKEYS <full-command>", "    Return the keys from a full Redis command.",
                    "GETKEYSANDFLAGS <full-command>",
                    "    Return the keys and the access flags from a full Redis command.",
                ]
            )
        }
    }

    private var visibleRows: [Int] {
        registry.commands.indices.filter { registry.isCommand($0) && listenerRole.shows($0) }
    }

    private func row(_ name: [UInt8]) -> Int? {
        guard let row = name.withUnsafeBytes({ registry.find($0) }), listenerRole.shows(row) else {
            return nil
        }
        return row
    }

    private func commandInfo(_ names: [[UInt8]]) {
        if names.isEmpty {
            let all = visibleRows
            reply.array(all.count)
            for row in all { describe(registry.commands[row]) }
            return
        }
        reply.array(names.count)
        for name in names {
            let parts = name.split(separator: UInt8(ascii: "|"), omittingEmptySubsequences: false)
            if parts.count == 1, let row = row(name) {
                describe(registry.commands[row])
            } else if parts.count == 2, let row = row(Array(parts[0])),
                let subcommand = registry.commands[row].subcommand(Array(parts[1]))
            {
                describe(subcommand)
            } else {
                reply.nullArray()
            }
        }
    }

    private func describe(_ command: Command) {
        reply.array(10)
        reply.bulk(command.name)
        reply.integer(command.arity)
        writeSet(command.flags.words)
        let range = KeySpecification.legacyRange(command.keys)
        for number in [range.first, range.last, range.step] { reply.integer(number) }
        writeSet(command.categories.words.map { "@" + $0 })
        let tips = command.tips.split(separator: " ")
        reply.array(tips.count)
        for tip in tips { reply.bulk(String(tip)) }
        reply.array(command.keys.count)
        for specification in command.keys { describe(specification) }
        reply.array(command.subcommands.count)
        for subcommand in command.subcommands { describe(subcommand) }
    }

    /// Writes a set of simple strings, as Redis does.
    private func writeSet(_ words: [String]) {
        reply.set(words.count)
        for word in words { reply.simple(word) }
    }

    private func describe(_ spec: KeySpecification) {
        reply.map(spec.notes == nil ? 3 : 4)
        if let notes = spec.notes {
            reply.bulk("notes")
            reply.bulk(notes)
        }
        reply.bulk("flags")
        writeSet(spec.flags.words)
        reply.bulk("begin_search")
        reply.map(2)
        reply.bulk("type")
        switch spec.begin {
        case .index(let index):
            reply.bulk("index")
            write("spec", [("index", index)])
        case .keyword(let word, let start):
            reply.bulk("keyword")
            reply.bulk("spec")
            reply.map(2)
            reply.bulk("keyword")
            reply.bulk(word)
            reply.bulk("startfrom")
            reply.integer(start)
        case .unknown:
            reply.bulk("unknown")
            write("spec", [])
        }
        reply.bulk("find_keys")
        reply.map(2)
        reply.bulk("type")
        switch spec.find {
        case .range(let last, let step, let limit):
            reply.bulk("range")
            write("spec", [("lastkey", last), ("keystep", step), ("limit", limit)])
        case .count(let at, let first, let step):
            reply.bulk("keynum")
            write("spec", [("keynumidx", at), ("firstkey", first), ("keystep", step)])
        case .unknown:
            reply.bulk("unknown")
            write("spec", [])
        }
    }

    private func write(_ name: String, _ fields: [(String, Int)]) {
        reply.bulk(name)
        reply.map(fields.count)
        for (field, value) in fields {
            reply.bulk(field)
            reply.integer(value)
        }
    }

    // MARK: DOCS

    private func commandDocs(_ names: [[UInt8]]) {
        let rows = names.isEmpty ? visibleRows : names.compactMap { row($0) }
        reply.map(rows.count)
        for row in rows {
            let command = registry.commands[row]
            reply.bulk(command.name)
            reply.map(command.subcommands.isEmpty ? 3 : 4)
            document(command)
            guard !command.subcommands.isEmpty else { continue }
            reply.bulk("subcommands")
            reply.map(command.subcommands.count)
            for subcommand in command.subcommands {
                reply.bulk(subcommand.name)
                reply.map(3)
                document(subcommand)
            }
        }
    }

    private func document(_ command: Command) {
        reply.bulk("summary")
        reply.bulk(command.summary.hasSuffix(".") ? String(command.summary.dropLast()) : command.summary)
        reply.bulk("since")
        reply.bulk(command.since)
        reply.bulk("group")
        reply.bulk(command.group.rawValue)
    }

    // MARK: LIST

    private func commandList(_ arguments: [[UInt8]]) {
        var isIncluded: (Command) -> Bool = { _ in true }
        if arguments.count > 2 {
            guard arguments.count == 5, Call.equals(arguments[2], "filterby") else { return fail("ERR syntax error") }
            let value = String(decoding: arguments[4], as: UTF8.self).lowercased()
            switch String(decoding: arguments[3], as: UTF8.self).lowercased() {
            case "module": isIncluded = { _ in false }
            case "aclcat": isIncluded = { $0.categories.words.contains(value) }
            case "pattern":
                let glob = Glob(Array(value.utf8))
                isIncluded = { glob.matches(Array($0.name.utf8)) }
            default: return fail("ERR syntax error")
            }
        }
        let names = visibleRows.map { registry.commands[$0] }.flatMap { [$0] + $0.subcommands }.filter(isIncluded)
            .map(\.name)
        reply.array(names.count)
        for name in names { reply.bulk(name) }
    }

    // MARK: GETKEYS

    private func commandKeys(_ arguments: [[UInt8]], withFlags: Bool) {
        guard let row = row(arguments[0]) else { return fail("ERR Invalid command specified") }
        let command = registry.commands[row]
        let called = arguments.count > 1 ? command.subcommand(arguments[1]) ?? command : command
        guard !called.keys.isEmpty, !called.keys.contains(where: { $0.flags.contains(.notKey) }) else {
            return fail("ERR The command has no key arguments")
        }
        guard command.accepts(argumentCount: arguments.count) else {
            return fail("ERR Invalid number of arguments specified for command")
        }
        guard let keys = called.keyPositions(arguments) else {
            return fail("ERR Invalid arguments specified for command")
        }
        reply.array(keys.count)
        for key in keys {
            if withFlags { reply.array(2) }
            reply.bulk(arguments[key.index])
            guard withFlags else { continue }
            writeSet(key.flags.words)
        }
    }
}
