import FanOut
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
        case "capa": declareCapabilities(arguments.dropFirst(2))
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
        "    * ID <client-id> [...]", "    * MAXAGE <seconds>", "    * IDLE <seconds>",
        "    * (NAME|LIB-NAME|LIB-VER|DB|IP|FLAGS) <value>", "    The prefix NOT- negates an option.",
        "LIST [options ...]", "    Return information about client connections. Options are those of KILL.",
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

    /// In seconds.
    private var age: UInt64 { (shard.now - client.created).milliseconds / 1000 }
    private var idle: UInt64 { (shard.now - client.lastActivity).milliseconds / 1000 }

    private var flags: String {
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
        return flags.isEmpty ? "N" : flags
    }

    /// The client's line in CLIENT LIST.
    var description: String {
        var command = client.lastCommand.map { registry.commands[$0].name } ?? "NULL"
        if !client.lastSubcommand.isEmpty { command += "|" + client.lastSubcommand }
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
            lib-name=\(text(client.libraryName)) lib-ver=\(text(client.libraryVersion)) \
            watch=\(transaction.watches.count)
            """
    }

    private var localAddress: String { "\(listenerRole.listener.address):\(listenerRole.listener.port)" }

    private var inputBytes: Int {
        let arguments = currentCommand.arguments
        guard !arguments.isEmpty else { return 0 }
        return arguments.reduce(4) { $0 + $1.count + 5 + String($1.count).utf8.count }
    }

    /// Fails the command and returns nil if the options are invalid.
    private func readFilter(_ arguments: [[UInt8]]) -> ClientFilter? {
        StoredCall(arguments).lend { call in
            do throws(CommandError) {
                return try ClientFilter(call, caller: id) { shard.users[$0] != nil }
            } catch {
                fail(error.text)
                return nil
            }
        }
    }

    private func meets(_ condition: ClientFilter.Condition) -> Bool {
        switch condition {
        case .ids(let ids): ids.contains(id)
        case .type(let type): type == kind
        case .address(let address): address == client.address
        case .localAddress(let address): address == localAddress
        case .ip(let ip): client.address.hasPrefix("\(ip):") || client.address.hasPrefix("[\(ip)]:")
        case .user(let name): name == client.user.name
        case .name(let name): name == client.name
        case .libraryName(let name): name == client.libraryName
        case .libraryVersion(let version): version == client.libraryVersion
        case .database(let number): number == client.database
        case .flags(let wanted): Set(wanted).isSubset(of: flags)
        case .age(let seconds): age >= seconds
        case .idle(let seconds): idle >= seconds
        }
    }

    private func clientList(_ arguments: [[UInt8]]) {
        guard let filter = readFilter(arguments) else { return }
        askShards { shard in
            shard.orderedClients.filter { filter.matches($0.meets) }.map { ($0.id, $0.description) }
        } then: { rows in
            let all = rows.flatMap { $0 }.sorted { $0.0 < $1.0 }
            self.reply.verbatim(all.map { $0.1 + "\n" }.joined())
            self.completeCommand()
        }
    }

    // MARK: KILL

    private func clientKill(_ arguments: [[UInt8]]) {
        let isOld = arguments.count == 3
        let address = String(decoding: arguments[2], as: UTF8.self)
        guard let filter = isOld ? ClientFilter(address: address) : readFilter(arguments) else { return }
        // Decided now, because waiting for the shards changes this client's flags.
        let (me, killsMe) = (id, filter.matches(meets))
        askShards { shard in
            var killed = 0
            var tickets: [KeyTicket] = []
            for client in shard.orderedClients where client.id != me && filter.matches(client.meets) {
                if let ticket = client.pipeline.ticket { tickets.append(ticket) }
                client.close()
                killed += 1
            }
            shard.finishInput()
            return (killed: killed, tickets: tickets)
        } then: { answers in
            self.awaitEnd(of: answers.flatMap(\.tickets)) {
                let killed = answers.reduce(killsMe ? 1 : 0) { $0 + $1.killed }
                if isOld {
                    if killed > 0 { self.reply.ok() } else { self.fail("ERR No such client") }
                } else {
                    self.reply.integer(killed)
                }
                // This connection gets its reply before it closes.
                if killsMe {
                    self.flushReply()
                    self.finish()
                }
                self.completeCommand()
            }
        }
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

    /// Unknown ones are ignored, as in Valkey.
    private func declareCapabilities(_ names: ArraySlice<[UInt8]>) {
        if names.contains(where: { word($0) == "offsets" }) {
            client.turn(.showsOffsets, on: true)
            shard.delivery.setForm(session.slot, pushStyle.rawValue)
        }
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
        shard.noteBrokerCall()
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
