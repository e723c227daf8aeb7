import Hubs
import Keys
import Primitives
import RESP

/// Client-side caching: CLIENT TRACKING and related commands.
///
/// The owners of the keys report all changes to the nodes whose clients cache keys, and each shard looks up who has
/// read them (`TrackingTable`).
extension RESPConnection {
    // MARK: Commands

    func setTracking(_ arguments: [[UInt8]]) {
        var wanted = Tracking.Options()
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
            if let error = tracking.refusal(of: wanted, isBoth: isOptIn && isOptOut) { return fail(error) }
            let command = registry.commands[currentCommand.row].subcommand(arguments[1])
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

    /// Finds the shard of a client of this node. The current command waits until then.
    private func findRedirection(to client: UInt64, _ done: @escaping (Tracking.Redirection?) -> Void) {
        askShards { shard in
            shard.clients[client].map { _ in Tracking.Redirection(client: client, shard: shard) }
        } then: { found in
            // A client that has disconnected in the meantime must not be registered.
            guard self.isOpen else { return }
            done(found.compactMap { $0 }.first)
            self.completeCommand()
        }
    }

    private func completeTracking(_ wanted: Tracking.Options?) {
        if let wanted {
            tracking.turnOn(wanted)
            shard.beginTracking(id, prefixes: tracking.options?.prefixes)
        } else {
            endTracking()
        }
        reply.ok()
    }

    /// Called by CLIENT TRACKING OFF, by RESET and when the connection ends.
    func endTracking() {
        guard tracking.isOn else { return }
        tracking.turnOff()
        shard.endTracking(id)
    }

    func trackingInfo() {
        let flags = tracking.flags
        reply.map(3)
        reply.bulk("flags")
        reply.set(flags.count)
        for flag in flags { reply.bulk(flag) }
        reply.bulk("redirect")
        reply.integer(tracking.redirectedClient)
        reply.bulk("prefixes")
        reply.array(tracking.options?.prefixes?.count ?? 0)
        for prefix in tracking.options?.prefixes ?? [] { reply.bulk(prefix) }
    }

    // MARK: Reads

    /// Remembers the keys of a command whose reply the client may cache. Called before the command is sent, so that no
    /// change after it is missed. Keys that a script reads without naming them are not known here.
    func rememberReads(_ row: Int, _ call: @autoclosure () -> [[UInt8]]) {
        let command = registry.commands[row]
        guard tracking.wantsReads, command.flags.contains(.readonly) || command.group == .scripting else {
            return
        }
        let arguments = call()
        let keys = (command.keyPositions(arguments) ?? []).map { arguments[$0.index] }
        for key in keys { shard.remember(key, for: id) }
        if command.flags.contains(.blocking) { tracking.awaitKeys(keys) }
    }

    /// Called when a blocked command is answered. The invalidation for a later change may have been sent while the
    /// client was waiting, so it must not cache the reply.
    func forgetAwaitedReads() {
        let keys = tracking.takeAwaitedKeys()
        if !keys.isEmpty { invalidate(.keys(keys)) }
    }

    /// CLIENT CACHING applies to the next command, or to all commands of a transaction.
    func forgetChoice(_ row: Int) {
        if tracking.hasChosen, !transaction.isOpen, registry.commands[row].name != "client" { tracking.forgetChoice() }
    }

    /// Returns the keys that the commands of a batch in flight name.
    func keysNamed(by request: UInt64) -> Set<[UInt8]> {
        var named: Set<[UInt8]> = []
        for call in pipeline.batch(inFlight: request)?.calls ?? [] {
            guard let row = call[0].withUnsafeBytes({ registry.find($0) }) else { continue }
            for key in registry.commands[row].keyPositions(call) ?? [] { named.insert(call[key.index]) }
        }
        return named
    }

    // MARK: Invalidations

    /// Sends an invalidation after the replies to all earlier commands.
    func invalidate(_ invalidation: Invalidation) {
        guard let batch = pipeline.newestBatch else { return send(invalidation) }
        tracking.hold(invalidation, behind: batch)
    }

    /// Called when a batch was answered.
    func releaseInvalidations() {
        guard tracking.holdsInvalidations else { return }
        let answered = pipeline.answeredBatches
        while let next = tracking.nextInvalidation(answered: answered) { send(next) }
    }

    private func send(_ invalidation: Invalidation) {
        guard let redirection = tracking.options?.redirection else {
            // In RESP2, a client could not tell the message from a reply.
            if version >= 3 { push(invalidation.encoded(isRESP3: true)) }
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

    /// The redirection target has disconnected.
    private func redirectionFailed() {
        guard let gone = tracking.breakRedirection(), version >= 3 else { return }
        var writer = RESPWriter(version: 3)
        writer.push(2)
        writer.bulk("tracking-redir-broken")
        writer.integer(gone)
        push(writer.bytes)
    }

    /// Writes an invalidation that another client has redirected to this one. As in Redis, a RESP2 client gets it only
    /// if it is a subscriber.
    func deliverRedirected(_ invalidation: Invalidation) {
        guard version >= 3 || isSubscriber else { return }
        push(invalidation.encoded(isRESP3: version >= 3))
    }
}
