import Primitives
import RESP
import Testing

@testable import Keys

@Suite("Rules of access control lists")
struct AccessSelectorTests {
    private let catalog = CommandCatalog(Command.onKeys, others: ["publish", "subscribe", "psubscribe"])

    private func selector(_ rules: String) throws -> AccessSelector {
        var selector = AccessSelector(catalog)
        for rule in rules.split(separator: " ") { try selector.apply(Array(rule.utf8), catalog) }
        return selector
    }

    private func refusal(_ selector: AccessSelector, _ call: String) throws -> AccessRefusal? {
        let arguments = call.split(separator: " ").map { Array($0.utf8) }
        let container = try #require(Command.onKeys.first { $0.name == String(decoding: arguments[0], as: UTF8.self) })
        let command = arguments.count > 1 ? container.subcommand(arguments[1]) ?? container : container
        return selector.refusal(try #require(catalog.number(of: command.name)), command, arguments)
    }

    @Test(
        "a call is allowed if its command and all its keys are",
        arguments: [
            ("+get ~a*", "get a1", nil), ("+get ~a*", "get b", .key(at: 1)), ("+get ~a*", "set a1 x", .command),
            ("+@all -@string ~*", "get a", .command), ("+@all -@string ~*", "hget a f", nil),
            ("+@all ~a* ~b", "mget a b c", .key(at: 3)), ("+mget +@all -mget ~*", "mget a", .command),
            ("+@all %R~in:* %W~out:*", "copy in:1 out:1", nil),
            ("+@all %R~in:* %W~out:*", "copy out:1 in:1", .key(at: 1)),
            // HEXISTS reveals no content, so any permission on the key is enough.
            ("+@all %W~out:*", "hexists out:1 f", nil), ("+@all %W~out:*", "hget out:1 f", .key(at: 1)),
            ("+@all %R~a %W~a", "incr a", nil), ("+object|encoding ~*", "object freq a", .command),
            ("+object|encoding ~*", "object encoding a", nil), ("+@all -object ~*", "object freq a", .command),
            ("+sort ~a ~b", "sort a store c", .key(at: 3)), ("+eval ~a", "eval x 1 b", .key(at: 3)),
            ("+get|a ~*", "get a", nil), ("+get|a ~*", "get b", .command),
            ("+get|a -get ~*", "get a", .command), ("+get|a -@read ~*", "get a", .command),
            ("+get|a -@all ~*", "get a", .command), ("+get|a +get|b ~*", "get A", nil),
            ("+@all %R~*", "del a", .key(at: 1)), ("+@all %R~a %R~a", "lpush a x", .key(at: 1)),
            ("+@all %R~a", "incr a", .key(at: 1)), ("+@all %W~* %W~*", "get a", .key(at: 1)),
            ("+@all ~* resetkeys", "get a", .key(at: 1)), ("+@all ~a resetkeys", "get a", .key(at: 1)),
            ("+@all ~* nocommands", "get a", .command),
        ] as [(String, String, AccessRefusal?)]
    )
    func calls(_ rules: String, _ call: String, _ expected: AccessRefusal?) throws {
        #expect(try refusal(try selector(rules), call) == expected)
    }

    @Test(
        "the rules about commands are kept in their order, without those that have no effect any more",
        arguments: [
            ("+get -get", "-@all -get"), ("+@all -@string +set", "+@all -@string +set"),
            ("+object|freq +object", "-@all +object"), ("+object -object|freq", "-@all +object -object|freq"),
            ("-get +@all", "+@all"), ("+GET +@READ", "-@all +get +@read"),
        ]
    )
    func texts(_ rules: String, _ expected: String) throws {
        #expect(try selector(rules).commandsText == expected)
    }

    @Test(
        "read and write permission for every key equals permission for all keys",
        arguments: ["%RW~*", "%R~* %W~*", "~a %w~* %r~*"]
    )
    func everyKey(_ rules: String) throws {
        let selector = try selector("+@all &* \(rules)")
        #expect(selector.keysText == Array("~*".utf8))
        #expect(selector.allowsEverything)
    }

    @Test("checks are only skipped for rules that leave nothing out")
    func shortcuts() throws {
        let limited = ["&* ~*", "+@all -get &* ~*", "+@all &* %R~*", "+@all &a ~*", "+@all &* ~* resetchannels"]
        let unchecked = try limited.filter { try selector($0).allowsEverything }
        let readers = try ["~*", "%R~*", "%W~*", "~a*"].filter { try selector($0).mayReadEveryKey }
        #expect(unchecked.isEmpty && readers == ["~*", "%R~*"])
    }

    @Test("the text of any rules that are accepted gives the same rules again")
    func randomTexts() throws {
        let words = [
            "~*", "~a*", "%R~*", "%W~*", "%RW~*", "%r~a*", "%wr~b", "allkeys", "resetkeys", "&*", "&a", "&*a",
            "allchannels", "resetchannels", "+@all", "-@all", "+get", "-get", "+GET|a", "+get|b", "+object",
            "-object|freq", "+object|freq", "+@read", "-@read", "-@dangerous", "allcommands", "nocommands",
        ]
        var random = Xoshiro256(seed: 28)
        for _ in 0..<5000 {
            var (selector, rules) = (try selector(""), [String]())
            for _ in 0..<random.below(8) {
                let word = words[Int(random.below(UInt64(words.count)))]
                var changed = selector
                guard (try? changed.apply(Array(word.utf8), catalog)) != nil else { continue }
                selector = changed
                rules.append(word)
            }
            #expect(try self.selector(String(decoding: selector.text, as: UTF8.self)) == selector, "\(rules)")
        }
    }

    @Test(
        "a wrong rule says what is wrong",
        arguments: [
            ("+nosuch", .unknownCommand), ("-get|a", .unknownCommand), ("+@nosuch", .unknownCommand),
            ("+object|nosuch", .unknownCommand), ("+object|freq|a", .argumentOfSubcommand), ("+get|", .syntax),
            ("get", .syntax), ("%X~a", .syntax), ("%~a", .syntax), ("%R", .syntax), ("~* ~a", .afterAllKeys),
            ("&* &a", .afterAllChannels),
        ] as [(String, AccessRuleError)]
    )
    func mistakes(_ rules: String, _ expected: AccessRuleError) {
        #expect(throws: expected) { try selector(rules) }
    }

    @Test("channels are matched by patterns, and patterns only by the same pattern")
    func channels() throws {
        let selector = try selector("&news.* &a")
        #expect(selector.mayUse(channel: Array("news.de".utf8), isPattern: false))
        #expect(selector.mayUse(channel: Array("news.*".utf8), isPattern: true))
        #expect(!selector.mayUse(channel: Array("news.d*".utf8), isPattern: true))
        #expect(!selector.mayUse(channel: Array("b".utf8), isPattern: false))
        #expect(try self.selector("&a resetchannels").channelsText.isEmpty)
        let names = ["publish", "spublish", "subscribe", "ssubscribe", "psubscribe"]
        let found = names.compactMap { ChannelArguments.find($0, count: 3) }
        #expect(found.map { Array($0.places) } == [[1], [1], [1, 2], [1, 2], [1, 2]])
        #expect(found.map(\.isPattern) == [false, false, false, false, true])
    }

    @Test(
        "any rules are read back from their text, and scripts get the same rules",
        arguments: 1...8 as ClosedRange<UInt64>
    )
    func roundTrip(seed: UInt64) throws {
        var random = Xoshiro256(seed: seed)
        let names = Command.onKeys.flatMap { [$0.name] + $0.subcommands.map(\.name) }
        let commands = Command.onKeys.flatMap { $0.subcommands.isEmpty ? [$0] : $0.subcommands }
            .filter { !$0.flags.contains(.noscript) }
        for _ in 0..<40 {
            var selector = AccessSelector(catalog)
            for _ in 0..<random.below(12) {
                let sign = random.chance(1, in: 2) ? "+" : "-"
                let rule =
                    switch random.below(8) {
                    case 0: sign + "@all"
                    case 1, 2: sign + "@" + Command.Categories.words[Int(random.below(21))]
                    case 3: ["~a*", "%R~b", "%W~b", "~c?"][Int(random.below(4))]
                    case 4: ["&x", "&y*", "allchannels", "resetkeys"][Int(random.below(4))]
                    default: sign + names[Int(random.below(UInt64(names.count)))]
                    }
                try? selector.apply(Array(rule.utf8), catalog)
            }
            var copy = AccessSelector(catalog)
            for rule in selector.text.split(separator: 32) { try copy.apply(Array(rule), catalog) }
            #expect(copy == selector)

            let caller = ScriptCaller([selector.textForScripts(catalog)])
            for command in commands {
                let call = [Array(command.name.utf8), Array("b".utf8), Array("1".utf8), Array("c1".utf8)]
                let number = try #require(catalog.number(of: command.name))
                let isAllowed = selector.refusal(number, command, call) == nil
                #expect((caller.refusal(command.name, command, call) == nil) == isAllowed, "\(command.name)")
            }
        }
    }

    @Test("a script may only call what its user may, and the next script is not affected")
    func scripts() throws {
        var redis = KeyspaceSession()
        let limited = ScriptCaller.limiting([], to: [Array("+@all -incr ~a*".utf8)])
        func run(_ script: String, limits: [[UInt8]] = limited) -> String {
            var reply = RESPWriter()
            redis.keys.execute(StoredCall(limits + ["eval", script, "0"].map { Array($0.utf8) }), &reply)
            return KeyspaceSession.show(reply.bytes)
        }
        #expect(run("return redis.call('set', 'a', 1)") == "OK")
        #expect(run("return redis.call('set', 'b', 1)").contains("can't access at least one of the keys"))
        #expect(run("return redis.call('incr', 'a')").contains("can't run this command"))
        #expect(run("return redis.call('publish', 'a', 1)").contains("can't publish to the channel"))
        #expect(run("return redis.call('sort', 'a', 'by', 'x', 'get', 'b')").contains("GET option of SORT denied"))
        #expect(run("return {redis.acl_check_cmd('get', 'a'), redis.acl_check_cmd('get', 'b')}") == "[1, nil]")
        #expect(run("return {redis.call('incr', 'b'), redis.acl_check_cmd('incr', 'b')}", limits: []) == "[1, 1]")
        #expect(run("redis.call('spublish', 'a', 1)").contains("can't publish to the channel"))
        #expect(run("redis.call('sort_ro', 'a', 'limit', 0, 1, 'by', 'x*')").contains("BY option of SORT denied"))
        let other = ScriptCaller.limiting([], to: ["+get ~a", "+@all -select -object|freq ~b"].map { Array($0.utf8) })
        #expect(run("return redis.call('set', 'b', redis.call('get', 'a'))", limits: other) == "OK")
        #expect(run("redis.call('set', 'a', 1)", limits: other).contains("can't access at least one of the keys"))
        for call in ["'select', 1", "'object', 'freq', 'b'"] {
            #expect(run("redis.call(\(call))", limits: other).contains("can't run this command"), "\(call)")
        }
    }

    @Test("keys may only be invalidated by a user who may write all that match")
    func removal() throws {
        let cases = [
            ("~*", "a*", true), ("~a*", "ab*", true), ("~ab*", "a*", false), ("%R~a*", "ab*", false),
            ("%W~a*", "ab", true), ("%R~a*", "ab", false), ("~a?", "a*", false), ("~a?", "ab", true),
            ("~b", "a", false),
        ]
        for (rules, keys, expected) in cases {
            #expect(try selector(rules).mayRemove(NamePattern(keys)) == expected, "\(rules) \(keys)")
        }
        for rule in ["~a\tb", "&a\nb", "+get|a\0"] { #expect(throws: AccessRuleError.syntax) { try selector(rule) } }
    }
}
