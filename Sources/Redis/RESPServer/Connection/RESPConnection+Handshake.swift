import FanOut
import Hubs
import Keys
import Primitives
import RESP

/// Commands about the connection itself.
extension RESPConnection {
    func ping(_ arguments: [[UInt8]]) {
        guard arguments.count <= 2 else { return fail("ERR wrong number of arguments for 'ping' command") }
        if isSubscriber, version < 3 {
            reply.array(2)
            reply.bulk("pong")
            reply.bulk(arguments.count > 1 ? arguments[1] : [])
        } else if arguments.count > 1 {
            reply.bulk(arguments[1])
        } else {
            reply.simple("PONG")
        }
    }

    func quit() {
        reply.ok()
        flushReply()
        finish()
    }

    func databaseNumber(_ text: [UInt8]) -> Int? {
        guard let number = Decimal.integer(text), number >= 0, number < Int64(Keyspace.databaseCount) else {
            return nil
        }
        return listenerRole.kind == .cluster && number > 0 ? nil : Int(number)
    }

    func select(_ arguments: [[UInt8]]) {
        guard let number = Decimal.integer(arguments[1]) else {
            return fail("ERR value is not an integer or out of range")
        }
        if listenerRole.kind == .cluster, number != 0 { return fail("ERR SELECT is not allowed in cluster mode") }
        guard let database = databaseNumber(arguments[1]) else { return fail("ERR DB index is out of range") }
        client.select(database)
        reply.ok()
    }

    /// Puts the connection into the state of a new one.
    func reset() {
        unsubscribeAll {
            self.resetState()
            self.completeCommand()
        }
    }

    private func resetState() {
        forgetTransaction()
        endTracking()
        if client.has(.monitor) { shard.leaveMonitors(self) }
        client.reset(defaultUser: shard.users.defaultUser)
        output.setReplyMode(.on)
        setVersion(2)
        reply.simple("RESET")
    }

    private func setVersion(_ version: UInt8) {
        reply.version = version
        shard.delivery.setForm(session.slot, pushStyle.rawValue)
    }

    // MARK: Authentication

    private static let wrongPassword = "WRONGPASS invalid username-password pair or user is disabled."

    func auth(_ arguments: [[UInt8]]) {
        guard arguments.count <= 3 else { return fail("ERR syntax error") }
        if arguments.count == 2, shard.users.defaultUser.rules.takesAnyPassword {
            return fail(
                "ERR AUTH <password> called without any password configured for the default user. "
                    + "Are you sure your configuration is correct?"
            )
        }
        let name = arguments.count == 3 ? arguments[1] : RedisUser.defaultName
        guard logIn(name, arguments[arguments.count - 1]) else { return fail(RESPConnection.wrongPassword) }
        reply.ok()
    }

    func hello(_ arguments: [[UInt8]]) {
        var wanted = Int64(version)
        var next = 1
        if arguments.count > 1 {
            guard let number = Decimal.integer(arguments[1]) else {
                return fail("ERR Protocol version is not an integer or out of range")
            }
            guard number == 2 || number == 3 else { return fail("NOPROTO unsupported protocol version") }
            wanted = number
            next = 2
        }
        var newName: [UInt8]?
        var credentials: (user: [UInt8], password: [UInt8])?
        while next < arguments.count {
            if Call.equals(arguments[next], "auth"), next + 2 < arguments.count {
                credentials = (arguments[next + 1], arguments[next + 2])
                next += 3
            } else if Call.equals(arguments[next], "setname"), next + 1 < arguments.count {
                newName = arguments[next + 1]
                next += 2
            } else {
                let option = String(decoding: arguments[next].prefix(128), as: UTF8.self)
                return fail("ERR Syntax error in HELLO option '\(option)'")
            }
        }
        if let credentials {
            guard logIn(credentials.user, credentials.password) else { return fail(RESPConnection.wrongPassword) }
        }
        guard client.isAuthenticated else {
            return fail(
                "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO AUTH <user> "
                    + "<pass> option can be used to authenticate the client and select the RESP protocol version at "
                    + "the same time"
            )
        }
        if let newName, let error = client.setName(newName, limit: settings.clientNameBytes) { return fail(error) }
        setVersion(UInt8(wanted))
        writeGreeting()
    }

    private func writeGreeting() {
        reply.map(listenerRole.kind == .sentinel ? 6 : 7)
        reply.bulk("server")
        reply.bulk("redis")
        reply.bulk("version")
        reply.bulk(RESPConnection.helloVersion)
        reply.bulk("proto")
        reply.integer(version)
        reply.bulk("id")
        reply.integer(id)
        reply.bulk("mode")
        reply.bulk(listenerRole.mode)
        if listenerRole.kind != .sentinel {
            reply.bulk("role")
            reply.bulk(listenerRole.master == nil ? "master" : "replica")
        }
        reply.bulk("modules")
        reply.array(0)
    }

    /// The version that HELLO reports. redis-py requires at least this one for client-side caching.
    private static let helloVersion = "7.4.0"

    // MARK: Miscellaneous

    func time() {
        let now = shard.loop.wall
        reply.array(2)
        reply.bulk(String(now / 1000))
        reply.bulk(String(now % 1000 * 1000))
    }

    func asking() {
        guard listenerRole.kind == .cluster else { return fail("ERR This instance has cluster support disabled") }
        reply.ok()
    }

    /// READONLY and READWRITE.
    func setReadsReplicas(_ isOn: Bool) {
        guard listenerRole.kind == .cluster else { return fail("ERR This instance has cluster support disabled") }
        client.turn(.readsReplicas, on: isOn)
        reply.ok()
    }

    /// Every write is answered when a majority has it. WAIT returns how many replicas besides the owner have it, and
    /// waits if the client wants more.
    func wait(_ arguments: [[UInt8]]) {
        guard let count = Decimal.integer(arguments[1]) else {
            return fail("ERR value is not an integer or out of range")
        }
        beginWait(for: count, timeout: arguments[2], needsSync: nil)
    }

    /// WAITAOF makes the replicas sync their logs, and then counts them like WAIT.
    func waitForDisks(_ arguments: [[UInt8]]) {
        guard let local = Decimal.integer(arguments[1]) else { return fail(CommandError.notAnInteger.text) }
        guard local == 0 || local == 1 else { return fail("ERR value is out of range, value must between 0 and 1") }
        guard let count = Decimal.integer(arguments[2]), count >= 0 else {
            return fail("ERR value is out of range, must be positive")
        }
        guard !listenerRole.isReadOnly else { return fail("ERR WAITAOF cannot be used with replica instances.") }
        guard settings.syncsOnDemand else { return fail("ERR WAITAOF cannot be used unless log.sync is \"always\".") }
        beginWait(for: count, timeout: arguments[3], needsSync: local == 1)
    }

    /// `needsSync` is nil for WAIT.
    private func beginWait(for count: Int64, timeout text: [UInt8], needsSync: Bool?) {
        guard let timeout = Decimal.integer(text) else { return fail("ERR timeout is not an integer or out of range") }
        guard timeout >= 0 else { return fail("ERR timeout is negative") }
        let deadline = timeout == 0 ? Instant.distantFuture : shard.now + .milliseconds(UInt64(min(timeout, 1 << 40)))
        let mayBlock = mixedTransaction == nil
        var wait = ReplicaWait(count: mayBlock ? count : 0, deadline: deadline)
        if let needsSync { (wait.isSynced, wait.needsSync) = (false, mayBlock && needsSync) }
        shard.waitingForReplicas.append(self)
        askForReplicas(wait)
    }

    private func sendSyncBarrier(_ wait: ReplicaWait) {
        let query = makeQuery(listenerRole.keyPartitions, isLenient: true) { replies in
            guard replies.allSatisfy({ $0.first == UInt8(ascii: "+") }) else { return self.replicasCounted(wait) }
            var wait = wait
            wait.isSynced = true
            self.askForReplicas(wait)
        }
        pipeline.wait(for: .replicas(wait, query))
        send(query, to: Array(0..<listenerRole.keyPartitions), SyncBarrier.batch, isReadOnly: false)
    }

    /// Each owner says how many replicas have everything that is committed now. That includes all writes of this
    /// connection that were answered.
    private func askForReplicas(_ wait: ReplicaWait) {
        if wait.isSynced == false { return sendSyncBarrier(wait) }
        let query = makeQuery(listenerRole.keyPartitions, isLenient: true) { replies in
            let counts = replies.map { Decimal.integer($0.dropFirst().dropLast(2)) ?? 0 }
            var wait = wait
            wait.have = counts.min() ?? 0
            self.replicasCounted(wait)
        }
        pipeline.wait(for: .replicas(wait, query))
        send(query, to: Array(0..<listenerRole.keyPartitions), KeyBatch(kind: .replicas).encoded(), isReadOnly: true)
    }

    private func replicasCounted(_ wait: ReplicaWait) {
        guard wait.isSatisfied || shard.now >= wait.deadline else {
            // `checkReplicas` asks again at the next tick.
            pipeline.wait(for: .replicas(wait, nil))
            return
        }
        shard.waitingForReplicas.removeAll { $0 === self }
        if let isSynced = wait.isSynced {
            reply.array(2)
            reply.integer(isSynced ? 1 : 0)
        }
        reply.integer(Int(wait.have))
        completeCommand()
    }

    /// Called at every tick.
    func checkReplicas() {
        guard case .replicas(let wait, let query) = pipeline.awaited else { return }
        if query == nil {
            finishIfEnded()
            if isOpen { askForReplicas(wait) }
        } else if shard.now >= wait.deadline {
            // The owners have not answered in time.
            replicasCounted(wait)
        }
    }

    func lolwut() { reply.verbatim("Vencejo \(settings.version) (Redis ver. \(RedisVersion.text))\n") }
}
