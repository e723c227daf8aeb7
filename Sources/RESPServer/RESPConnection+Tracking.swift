import Hubs
import Keys
import Primitives
import RESP

/// Client-side caching: CLIENT TRACKING and its relatives, with the errors of Redis 7.0.
///
/// The owners of the keys report all changes to the nodes whose clients cache keys, and each shard looks up who has
/// read them (`TrackingTable`).
extension RESPConnection {
    // MARK: Commands

    /// The number of prefixes of one client. Each new one is compared with all others.
    private static let prefixesMax = 1000

    func setTracking(_ arguments: [[UInt8]]) {
        var wanted = Tracking()
        var prefixes: [[UInt8]] = []
        var isBroadcast = false
        var (isOptIn, isOptOut) = (false, false)
        var target: UInt64?
        var next = 3
        while next < arguments.count {
            let hasValue = next + 1 < arguments.count
            switch String(decoding: arguments[next], as: UTF8.self).lowercased() {
            case "redirect" where hasValue:
                next += 1
                guard target == nil else { return fail("ERR A client can only redirect to a single other client") }
                guard let number = Decimal.integer(arguments[next]) else {
                    return fail("ERR value is not an integer or out of range")
                }
                target = UInt64(bitPattern: number)
            case "prefix" where hasValue:
                next += 1
                prefixes.append(arguments[next])
            case "bcast": isBroadcast = true
            case "optin": isOptIn = true
            case "optout": isOptOut = true
            case "noloop": wanted.isNoLoop = true
            default: return fail("ERR syntax error")
            }
            next += 1
        }
        wanted.choice = isOptIn ? .optIn : isOptOut ? .optOut : .all
        if isBroadcast { wanted.prefixes = prefixes }
        let isOn = Call.equals(arguments[2], "on")
        guard isOn || Call.equals(arguments[2], "off") else { return fail("ERR syntax error") }
        if isOn {
            if !isBroadcast, !prefixes.isEmpty { return fail("ERR PREFIX option requires BCAST mode to be enabled") }
            if let error = modeError(wanted, isOptIn && isOptOut) ?? prefixError(prefixes) { return fail(error) }
            let command = table.commands[commandInHand.row].subcommand(arguments[1])
            if let refusal = command?.refusal(arguments, clusterLevel: shard.broker.featureLevel) {
                return fail(refusal)
            }
        }
        guard let target else { return completeTracking(isOn ? wanted : nil) }
        findRedirection(to: target) { found in
            guard let found else { return self.fail("ERR The client ID you want redirect to does not exist") }
            wanted.redirection = found
            self.completeTracking(isOn ? wanted : nil)
        }
    }

    /// Returns why the client cannot change to this mode.
    private func modeError(_ wanted: Tracking, _ isBoth: Bool) -> String? {
        if let tracking, (tracking.prefixes == nil) != (wanted.prefixes == nil) {
            return "ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then "
                + "re-enabling it with a different mode."
        }
        if wanted.prefixes != nil, wanted.choice != .all {
            return "ERR OPTIN and OPTOUT are not compatible with BCAST"
        }
        if isBoth { return "ERR You can't specify both OPTIN mode and OPTOUT mode" }
        if let tracking, tracking.choice != .all, wanted.choice != .all, tracking.choice != wanted.choice {
            return "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then "
                + "re-enabling it with a different mode."
        }
        return nil
    }

    /// A client would get several notices of a change if its prefixes overlapped.
    private func prefixError(_ prefixes: [[UInt8]]) -> String? {
        let known = tracking?.prefixes ?? []
        guard known.count + prefixes.count <= RESPConnection.prefixesMax else {
            return "ERR too many prefixes: at most \(RESPConnection.prefixesMax)"
        }
        for (index, prefix) in prefixes.enumerated() {
            let others = known.map { ($0, "an existing") } + prefixes[(index + 1)...].map { ($0, "another provided") }
            for (other, kind) in others where zip(prefix, other).allSatisfy({ $0 == $1 }) {
                return "ERR Prefix '\(String(decoding: prefix, as: UTF8.self))' overlaps with \(kind) prefix "
                    + "'\(String(decoding: other, as: UTF8.self))'. Prefixes for a single client must not overlap."
            }
        }
        return nil
    }

    /// Finds the shard of a client of this node. The current command waits until then.
    private func findRedirection(to client: UInt64, _ done: @escaping (Tracking.Redirection?) -> Void) {
        waiting = .shards
        shard.node.gather(from: shard) { shard in
            shard.clients[client].map { _ in Tracking.Redirection(client: client, shard: shard) }
        } _: { found in
            // A client that has left meanwhile must not be entered anywhere.
            guard self.phase == .open else { return }
            done(found.compactMap { $0 }.first)
            self.completeCommand()
        }
    }

    private func completeTracking(_ wanted: Tracking?) {
        if var wanted {
            if let prefixes = wanted.prefixes {
                // BCAST alone means every key.
                let new = prefixes.isEmpty ? [[]] : prefixes
                let all = Set(new).union(tracking?.prefixes ?? [])
                wanted.prefixes = all.sorted { $0.lexicographicallyPrecedes($1) }
            }
            tracking = wanted
            shard.beginTracking(id, prefixes: wanted.prefixes)
        } else {
            endTracking()
        }
        reply.ok()
    }

    /// Called by CLIENT TRACKING OFF, by RESET and when the connection ends.
    func endTracking() {
        guard tracking != nil else { return }
        tracking = nil
        heldInvalidations = HeldInvalidations()
        shard.endTracking(id)
    }

    func setCaching(_ choice: [UInt8]) {
        guard let tracking else {
            return fail(
                "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode "
                    + "enabled"
            )
        }
        switch String(decoding: choice, as: UTF8.self).lowercased() {
        case "yes":
            guard tracking.choice == .optIn else {
                return fail("ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.")
            }
        case "no":
            guard tracking.choice == .optOut else {
                return fail("ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.")
            }
        default: return fail("ERR syntax error")
        }
        self.tracking?.hasChosen = true
        reply.ok()
    }

    /// The client that gets the notices: 0 for this one, or -1 without tracking.
    var redirectedClient: Int64 { tracking.map { Int64(bitPattern: $0.redirection?.client ?? 0) } ?? -1 }

    func trackingInfo() {
        let flags = tracking?.flags ?? ["off"]
        reply.map(3)
        reply.bulk("flags")
        reply.set(flags.count)
        for flag in flags { reply.bulk(flag) }
        reply.bulk("redirect")
        reply.integer(redirectedClient)
        reply.bulk("prefixes")
        reply.array(tracking?.prefixes?.count ?? 0)
        for prefix in tracking?.prefixes ?? [] { reply.bulk(prefix) }
    }

    // MARK: Reads

    /// Remembers the keys of a command whose reply the client may cache. Called before the command is sent, so that no
    /// change after it is missed. Keys that a script reads without naming them are not known here.
    func rememberReads(_ row: Int, _ call: @autoclosure () -> [[UInt8]]) {
        let command = table.commands[row]
        guard tracking?.wantsReads == true, command.flags.contains(.readonly) || command.group == .scripting else {
            return
        }
        let arguments = call()
        let keys = (command.keyPositions(arguments) ?? []).map { arguments[$0.index] }
        for key in keys { shard.remember(key, for: id) }
        if command.flags.contains(.blocking) { tracking?.awaited = keys }
    }

    /// A command that has waited for a key is answered. The client may have heard of a later change while it waited, so
    /// it must not keep the reply.
    func forgetAwaitedReads() {
        guard let keys = tracking?.awaited, !keys.isEmpty else { return }
        tracking?.awaited = []
        invalidate(.keys(keys))
    }

    /// CLIENT CACHING is about the next command, or about all commands of a transaction.
    func forgetChoice(_ row: Int) {
        guard tracking?.hasChosen == true, transaction == nil, table.commands[row].name != "client" else { return }
        tracking?.hasChosen = false
    }

    /// Returns the keys that the commands of a unit in flight name.
    func keysNamed(by number: UInt64) -> Set<[UInt8]> {
        guard let sent = units.request(number),
            let unit = try? sent.bytes.withUnsafeBytes({ raw throws(DecodeError) in try KeyUnit(decoding: raw) })
        else { return [] }
        var named: Set<[UInt8]> = []
        func add(_ call: [[UInt8]]) {
            let arguments = ScriptCaller.plain(call)
            guard let row = arguments[0].withUnsafeBytes({ table.find($0) }) else { return }
            for key in table.commands[row].keyPositions(arguments) ?? [] { named.insert(arguments[key.index]) }
        }
        for item in unit.items {
            switch item {
            case .command(_, let arguments): add(arguments)
            case .transaction(_, let commands): for command in commands { add(command.arguments) }
            }
        }
        return named
    }

    // MARK: Invalidations

    /// Tells the client what to drop, behind the replies to everything that was sent before.
    func invalidate(_ invalidation: Invalidation) {
        guard unit != nil || !units.isEmpty else { return send(invalidation) }
        heldInvalidations.add(invalidation, behind: unit == nil ? sequence : sequence + 1)
    }

    /// Called when a unit was answered.
    func releaseInvalidations() {
        guard !heldInvalidations.isEmpty else { return }
        let answered: UInt64 = unit == nil && units.isEmpty ? .max : sequence - UInt64(units.count)
        while let next = heldInvalidations.next(answered: answered) { send(next) }
    }

    private func send(_ invalidation: Invalidation) {
        guard let redirection = tracking?.redirection else {
            // In RESP2, a client could not tell the message from a reply.
            if version >= 3 { push(RESPConnection.encoded(invalidation, isRESP3: true)) }
            return
        }
        if redirection.shard === shard {
            if !shard.deliver(invalidation, to: redirection.client) { redirectionFailed() }
            return
        }
        let (me, origin) = (id, shard)
        redirection.shard.loop.execute {
            let isDelivered = redirection.shard.deliver(invalidation, to: redirection.client)
            redirection.shard.finishInput()
            guard !isDelivered else { return }
            origin.loop.execute {
                origin.clients[me]?.redirectionFailed()
                origin.finishInput()
            }
        }
    }

    /// The client that gets the notices for this one is gone.
    private func redirectionFailed() {
        guard let redirection = tracking?.redirection else { return }
        tracking?.isRedirectionBroken = true
        guard version >= 3 else { return }
        var writer = RESPWriter(version: 3)
        writer.push(2)
        writer.bulk("tracking-redir-broken")
        writer.integer(redirection.client)
        push(writer.bytes)
    }

    /// Writes a notice that another client has redirected to this one. As in Redis, a RESP2 client gets it only if it
    /// is a subscriber.
    func deliverRedirected(_ invalidation: Invalidation) {
        guard version >= 3 || isSubscriber else { return }
        push(RESPConnection.encoded(invalidation, isRESP3: version >= 3))
    }

    /// Writes a message of its own kind, even if the client wants no replies.
    private func push(_ message: [UInt8]) {
        pushedBytes += message.count
        if isHolding { hold(message) } else { emit(message) }
    }

    private static func encoded(_ invalidation: Invalidation, isRESP3: Bool) -> [UInt8] {
        var writer = RESPWriter(version: isRESP3 ? 3 : 2)
        if isRESP3 {
            writer.push(2)
            writer.bulk("invalidate")
        } else {
            writer.array(3)
            writer.bulk("message")
            writer.bulk("__redis__:invalidate")
        }
        switch invalidation {
        case .keys(let keys):
            writer.array(keys.count)
            for key in keys { writer.bulk(key) }
        case .everything: writer.null()
        }
        return writer.bytes
    }
}

extension RESPEdge {
    // MARK: Client-side caching

    func beginTracking(_ client: UInt64, prefixes: [[UInt8]]?) {
        let isFirst = tracking.clientCount == 0
        tracking.begin(client, prefixes: prefixes)
        guard isFirst else { return }
        broker.trackKeys(true)
        calledBroker()
    }

    func endTracking(_ client: UInt64) {
        tracking.end(client)
        guard tracking.clientCount == 0 else { return }
        broker.trackKeys(false)
        calledBroker()
    }

    func remember(_ key: [UInt8], for client: UInt64) {
        tracking.remember(key, for: client)
        trimTracking()
    }

    /// Drops keys that the table has no room for. Clients drop them as if they had changed.
    func trimTracking() {
        let limit = settings.trackedKeys
        send(tracking.trim(to: limit == 0 ? 0 : max(1, limit / shardCount)))
    }

    func keysChanged(_ changes: KeyChanges, by token: RequestToken?) {
        if changes.isEverything {
            for client in tracking.changeEverything() { clients[client]?.invalidate(.everything) }
            return
        }
        var author: TrackingTable.Author?
        if let token, let connection = connection(of: token.session), connection.tracking?.isNoLoop == true {
            author = TrackingTable.Author(client: connection.id, keys: connection.keysNamed(by: token.command))
        }
        send(tracking.change(changes.keys, by: author))
    }

    private func send(_ notices: [TrackingTable.Notice]) {
        for notice in notices { clients[notice.client]?.invalidate(.keys(notice.keys)) }
    }

    /// Delivers a redirected notice. Returns false if there is no such client.
    func deliver(_ invalidation: Invalidation, to client: UInt64) -> Bool {
        guard let connection = clients[client] else { return false }
        connection.deliverRedirected(invalidation)
        return true
    }
}
