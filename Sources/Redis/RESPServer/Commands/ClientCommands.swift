import Hubs
import Keys
import Primitives
import RESP

/// The subcommands of CLIENT.
extension RESPConnection {
    func clientCommand(_ arguments: [[UInt8]]) {
        switch client.lastSubcommand {
        case "id": reply.integer(id)
        case "info": reply.verbatim(description + "\n")
        case "list": clientList(arguments)
        case "kill": clientKill(arguments)
        case "setname": acknowledge(client.setName(arguments[2], limit: settings.clientNameBytes))
        case "getname": if client.name.isEmpty { reply.null() } else { reply.bulk(client.name) }
        case "setinfo": acknowledge(client.setLibrary(String(decoding: arguments[2], as: UTF8.self), to: arguments[3]))
        case "reply": setReplyMode(arguments[2])
        case "no-evict", "no-touch": setSwitch(arguments)
        case "unblock": unblock(arguments)
        case "pause": pauseClients(arguments)
        case "unpause":
            shard.node.pause(nil, at: shard.now)
            acknowledgeOncePropagated()
        case "caching": acknowledge(tracking.choose(word(arguments[2])))
        case "tracking": setTracking(arguments)
        case "trackinginfo": trackingInfo()
        case "getredir": reply.integer(tracking.redirectedClient)
        default: context.help("CLIENT", RESPConnection.clientHelp)
        }
    }

    private func acknowledge(_ error: String?) { if let error { fail(error) } else { reply.ok() } }

    private static let clientHelp = [
        "CACHING (YES|NO)", "    Enable/disable tracking of the keys for next command in OPTIN/OPTOUT modes.",
        "GETNAME", "    Return the name of the current connection.", "GETREDIR",
        "    Return the client ID we are redirecting to when tracking is enabled.",
        "ID", "    Return the ID of the current connection.", "INFO",
        "    Return information about the current client connection.", "KILL <ip:port>",
        "    Kill connection made from <ip:port>.", "KILL <option> <value> [<option> <value> [...]]",
        "    Kill connections. Options are:", "    * ADDR (<ip:port>|<unixsocket>:0)", "    * LADDR (<ip:port>)",
        "    * TYPE (NORMAL|MASTER|REPLICA|PUBSUB)", "    * USER <username>", "    * SKIPME (YES|NO)",
        "    * ID <client-id>",
        "LIST [options ...]", "    Return information about client connections. Options:",
        "    * TYPE (NORMAL|MASTER|REPLICA|PUBSUB)", "    * ID <client-id> [<client-id> [...]]",
        "UNPAUSE", "    Stop the current client pause, resuming traffic.",
        "PAUSE <timeout> [WRITE|ALL]", "    Suspend all, or just write, clients for <timeout> milliseconds.",
        "REPLY (ON|OFF|SKIP)", "    Control the replies sent to the current connection.", "SETNAME <name>",
        "    Assign the name <name> to the current connection.", "SETINFO <option> <value>",
        "    Set client meta attr. Options are: LIB-NAME, LIB-VER.",
        "TRACKING (ON|OFF) [REDIRECT <id>] [BCAST] [PREFIX <prefix> [...]]",
        "         [OPTIN] [OPTOUT] [NOLOOP]",
        "    Control server assisted client side caching.", "TRACKINGINFO",
        "    Report tracking status for the current connection.", "UNBLOCK <clientid> [TIMEOUT|ERROR]",
        "    Unblock the specified blocked client.", "NO-EVICT (ON|OFF)", "    Accepted.", "NO-TOUCH (ON|OFF)",
        "    Accepted.",
    ]

    // MARK: LIST

    private var kind: String { isSubscriber ? "pubsub" : "normal" }

    /// The client's line in CLIENT LIST.
    var description: String {
        var flags = ""
        if isSubscriber { flags += "P" }
        if client.has(.monitor) { flags += "O" }
        if transaction.isOpen { flags += "x" }
        if pipeline.isBlocked || pipeline.isSuspended { flags += "b" }
        if let options = tracking.options {
            flags += tracking.isRedirectionBroken ? "tR" : "t"
            if options.prefixes != nil { flags += "B" }
        }
        if client.has(.noEvict) { flags += "e" }
        if client.has(.noTouch) { flags += "T" }
        if flags.isEmpty { flags = "N" }
        var command = client.lastCommand.map { registry.commands[$0].name } ?? "NULL"
        if !client.lastSubcommand.isEmpty { command += "|" + client.lastSubcommand }
        let age = (shard.now - client.created).nanoseconds / 1_000_000_000
        let idle = (shard.now - client.lastActivity).nanoseconds / 1_000_000_000
        func text(_ bytes: [UInt8]) -> String { String(decoding: bytes, as: UTF8.self) }
        // `qbuf` includes the current command, as in Redis: 26 bytes for the shortest `CLIENT LIST`.
        return """
            id=\(id) addr=\(client.address) laddr=\(localAddress) fd=\(session.slot) name=\(text(client.name)) \
            age=\(age) idle=\(idle) flags=\(flags) db=\(client.database) sub=\(subscriptions.count(of: .channel)) \
            psub=\(subscriptions.count(of: .pattern)) ssub=\(subscriptions.count(of: .shard)) \
            multi=\(transaction.isOpen ? transaction.queue.count : -1) qbuf=\(inputBytes) qbuf-free=0 \
            argv-mem=\(inputBytes) multi-mem=\(transaction.bytes) rbs=0 rbp=0 obl=0 oll=0 \
            omem=\(output.bytes.count) tot-mem=\(output.bytes.capacity + inputBytes + 1024) events=r cmd=\(command) \
            user=\(text(client.user.name)) redir=\(tracking.redirectedClient) resp=\(version) \
            lib-name=\(text(client.libraryName)) lib-ver=\(text(client.libraryVersion))
            """
    }

    private var localAddress: String { "\(listenerRole.listener.address):\(listenerRole.listener.port)" }

    private var inputBytes: Int {
        let arguments = currentCommand.arguments
        guard !arguments.isEmpty else { return 0 }
        return arguments.reduce(4) { $0 + $1.count + 5 + String($1.count).utf8.count }
    }

    private func clientList(_ arguments: [[UInt8]]) {
        var type: String?
        var ids: Set<UInt64>?
        if arguments.count > 2 {
            if Call.equals(arguments[2], "type"), arguments.count == 4 {
                guard let known = RESPConnection.clientType(arguments[3]) else {
                    return fail("ERR Unknown client type '\(String(decoding: arguments[3], as: UTF8.self))'")
                }
                type = known
            } else if Call.equals(arguments[2], "id"), arguments.count > 3 {
                ids = []
                for argument in arguments.dropFirst(3) {
                    guard let number = Decimal.integer(argument), number > 0 else {
                        return fail("ERR Invalid client ID")
                    }
                    ids?.insert(UInt64(number))
                }
            } else {
                return fail("ERR syntax error")
            }
        }
        let (wantedType, wantedIDs) = (type, ids)
        askShards { shard in
            shard.orderedClients.compactMap { client -> (UInt64, String)? in
                if let wantedType, client.kind != wantedType { return nil }
                if let wantedIDs, !wantedIDs.contains(client.id) { return nil }
                return (client.id, client.description)
            }
        } then: { rows in
            let all = rows.flatMap { $0 }.sorted { $0.0 < $1.0 }
            self.reply.verbatim(all.map { $0.1 + "\n" }.joined())
            self.completeCommand()
        }
    }

    private static func clientType(_ text: [UInt8]) -> String? {
        switch String(decoding: text, as: UTF8.self).lowercased() {
        case "normal": "normal"
        case "pubsub": "pubsub"
        case "master": "master"
        case "replica", "slave": "replica"
        default: nil
        }
    }

    // MARK: KILL

    /// The clients that CLIENT KILL selects.
    private struct KillFilter: Sendable {
        var id: UInt64?
        var type: String?
        var address: String?
        var localAddress: String?
        var user: [UInt8]?
        var skipsMe = true
    }

    private func clientKill(_ arguments: [[UInt8]]) {
        var filter = KillFilter()
        let isOld = arguments.count == 3
        if isOld {
            filter.address = String(decoding: arguments[2], as: UTF8.self)
            filter.skipsMe = false
        } else if let error = parseKillFilter(arguments, &filter) {
            return fail(error)
        }
        let me = id
        let wanted = filter
        askShards { shard in
            var killed = 0
            var tickets: [KeyTicket] = []
            for client in shard.orderedClients where client.matches(wanted) {
                if client.id == me {
                    if wanted.skipsMe { continue }
                } else {
                    if let ticket = client.pipeline.ticket { tickets.append(ticket) }
                    client.close()
                }
                killed += 1
            }
            shard.finishInput()
            return (killed: killed, tickets: tickets)
        } then: { answers in
            self.awaitEnd(of: answers.flatMap(\.tickets)) {
                let killed = answers.reduce(0) { $0 + $1.killed }
                if isOld {
                    if killed > 0 { self.reply.ok() } else { self.fail("ERR No such client") }
                } else {
                    self.reply.integer(killed)
                }
                // This connection gets its reply before it closes.
                if !wanted.skipsMe, self.matches(wanted) {
                    self.flushReply()
                    self.finish()
                }
                self.completeCommand()
            }
        }
    }

    private func matches(_ filter: KillFilter) -> Bool {
        if let id = filter.id, id != self.id { return false }
        if let type = filter.type, type != kind { return false }
        if let user = filter.user, user != client.user.name { return false }
        if let address = filter.address, address != client.address { return false }
        if let local = filter.localAddress, local != localAddress { return false }
        return true
    }

    private func parseKillFilter(_ arguments: [[UInt8]], _ filter: inout KillFilter) -> String? {
        var index = 2
        while index < arguments.count {
            guard index + 1 < arguments.count else { return "ERR syntax error" }
            let value = arguments[index + 1]
            let text = String(decoding: value, as: UTF8.self)
            switch String(decoding: arguments[index], as: UTF8.self).lowercased() {
            case "id":
                guard let number = Decimal.integer(value), number > 0 else {
                    return "ERR client-id should be greater than 0"
                }
                filter.id = UInt64(number)
            case "type":
                guard let type = RESPConnection.clientType(value) else { return "ERR Unknown client type '\(text)'" }
                filter.type = type
            case "addr": filter.address = text
            case "laddr": filter.localAddress = text
            case "user":
                guard shard.users[value] != nil else { return "ERR No such user '\(text)'" }
                filter.user = value
            case "skipme":
                switch text.lowercased() {
                case "yes": filter.skipsMe = true
                case "no": filter.skipsMe = false
                default: return "ERR syntax error"
                }
            default: return "ERR syntax error"
            }
            index += 2
        }
        return nil
    }

    // MARK: Switches

    private func setReplyMode(_ mode: [UInt8]) {
        switch String(decoding: mode, as: UTF8.self).lowercased() {
        case "on":
            output.setReplyMode(.on)
            reply.ok()
        case "off": output.setReplyMode(.off)
        case "skip": output.setReplyMode(.skipNext)
        default: fail("ERR syntax error")
        }
    }

    private func setSwitch(_ arguments: [[UInt8]]) {
        let isOn: Bool
        switch String(decoding: arguments[2], as: UTF8.self).lowercased() {
        case "on": isOn = true
        case "off": isOn = false
        default: return fail("ERR syntax error")
        }
        client.turn(client.lastSubcommand == "no-evict" ? .noEvict : .noTouch, on: isOn)
        reply.ok()
    }

    // MARK: UNBLOCK and PAUSE

    private func unblock(_ arguments: [[UInt8]]) {
        guard arguments.count <= 4 else { return fail("ERR syntax error") }
        var error: [UInt8] = []
        if arguments.count == 4 {
            if Call.equals(arguments[3], "error") {
                error = Array("UNBLOCKED client unblocked via CLIENT UNBLOCK".utf8)
            } else if !Call.equals(arguments[3], "timeout") {
                return fail("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")
            }
        }
        guard let number = Decimal.integer(arguments[2]) else {
            return fail("ERR value is not an integer or out of range")
        }
        let wanted = UInt64(bitPattern: number)
        askShards { shard -> KeyTicket? in
            // A client whose batch is still on its way to the owner counts as blocked too, because the unblock follows
            // it.
            shard.clients[wanted]?.pipeline.ticket
        } then: { found in
            guard let wait = found.compactMap({ $0 }).first else {
                self.reply.integer(0)
                return self.completeCommand()
            }
            self.endWait(wait, error)
        }
    }

    private func endWait(_ ticket: KeyTicket, _ error: [UInt8]) {
        let query = makeQuery(1, isLenient: false) { replies in
            self.reply.raw(replies[0])
            self.completeCommand()
        }
        pipeline.wait(for: .query(query))
        shard.broker.unblock(token(query.first), ticket: ticket.number, keyPartition: ticket.partition, error: error)
        shard.calledBroker()
    }

    private func pauseClients(_ arguments: [[UInt8]]) {
        guard arguments.count <= 4 else { return fail("ERR syntax error") }
        var isAll = true
        if arguments.count == 4 {
            if Call.equals(arguments[3], "write") {
                isAll = false
            } else if !Call.equals(arguments[3], "all") {
                return fail("ERR CLIENT PAUSE mode must be WRITE or ALL")
            }
        }
        guard let milliseconds = Decimal.integer(arguments[2]) else {
            return fail("ERR timeout is not an integer or out of range")
        }
        guard milliseconds >= 0 else { return fail("ERR timeout is negative") }
        let interval = Interval.milliseconds(UInt64(min(milliseconds, 1 << 40)))
        shard.node.pause(RESPNode.Pause(until: shard.now + interval, isAll: isAll), at: shard.now)
        acknowledgeOncePropagated()
    }
}
