import Hubs
import Keys
import Primitives
import Tracing

/// Authentication and permissions.
extension RESPConnection {
    private var user: RedisUser { client.user }

    // MARK: Logging in

    /// Returns false if there is no such user, or the password is wrong.
    func logIn(_ name: [UInt8], _ password: [UInt8]) -> Bool {
        // Hashed for unknown users too, so that timing does not reveal which names exist.
        let digest = shard.node.actions.digest(password)
        guard let found = shard.users[name], found.accepts(digest) else {
            note(.auth, currentCommand.arguments.first ?? [], user: name)
            return false
        }
        client.logIn(as: found)
        return true
    }

    /// Called when users have changed. Disconnects the client if its user was removed, or may no longer use a channel
    /// that it is subscribed to. Ends a wait for a key that the user may no longer begin.
    func follow(_ users: UserRegistry) {
        // A client that changes users gets its reply first.
        if case .users = pipeline.awaited { return }
        guard let changed = users[user.name] else { return close() }
        guard changed !== user else { return }
        client.follow(changed)
        if subscriptions.areAllowed(to: changed) { endDeniedWait() } else { close() }
    }

    /// The command that waits for a key, or is about to, if its user has lost the permission for it.
    private var deniedWait: (ticket: KeyTicket, row: Int, arguments: [[UInt8]])? {
        guard !user.allowsEverything, let batch = pipeline.blockingBatch, let row = batch.rows.first,
            let arguments = batch.calls.first, !mayCall(row, arguments)
        else { return nil }
        return (KeyTicket(number: batch.ticket, partition: batch.partition), row, arguments)
    }

    /// The owner decides whether a push or the error came first, so nothing that was popped is lost.
    func endDeniedWait() {
        guard let wait = deniedWait, let error = permissionError(wait.row, wait.arguments) else { return }
        unblock(wait.ticket, error: error)
    }

    // MARK: Changing users

    typealias UserChange = (UserRegistry) throws(RedisUser.RuleRefusal) -> [RESPUserChange]

    /// Changes users across the cluster. `change` computes the changes, and is called again after a concurrent update.
    /// `done` receives the number of changed users.
    func changeUsers(_ change: @escaping UserChange, done: @escaping (Int) -> Void) {
        let changes: [RESPUserChange]
        do throws(RedisUser.RuleRefusal) {
            changes = try change(shard.users)
        } catch {
            return fail("ERR \(error.text)")
        }
        if changes.isEmpty { return done(0) }
        pipeline.wait(for: .users)
        shard.node.changeUsers(from: shard, changes, revision: shard.users.revision) { outcome in
            if case .done = outcome { self.audit(changes) }
            self.awaitEndOfForbiddenWaits {
                guard self.isOpen else { return }
                self.pipeline.endWait()
                switch outcome {
                case .done: done(changes.count)
                case .outdated: self.changeUsers(change, done: done)
                case .failed(let reason): self.fail("ERR \(reason)")
                }
                self.completeChangeOfUsers()
            }
        }
    }

    /// Waits until nothing more is popped for this node's clients that have lost their user or their permission.
    private func awaitEndOfForbiddenWaits(then done: @escaping () -> Void) {
        let query: @Sendable (RESPEdge) -> (removed: [KeyTicket], denied: [KeyTicket]) = { edge in
            (edge.ticketsOfRemovedUsers, edge.clients.values.compactMap { $0.deniedWait?.ticket })
        }
        shard.node.gatherAfterChanges(from: shard, query) { answers in
            let removed: [KeyTicket] = answers.flatMap { $0.removed }
            let denied: [KeyTicket] = answers.flatMap { $0.denied }.sorted { $0.number < $1.number }
            self.awaitEnd(of: removed) {
                self.awaitEnd(of: denied, error: "NOPERM this user has no permissions to run this command", then: done)
            }
        }
    }

    private func completeChangeOfUsers() {
        if case .users = pipeline.awaited { return }
        completeCommand()
        // The client may have removed or changed its own user.
        if shard.users[user.name] == nil { finish() } else { follow(shard.users) }
    }

    private func audit(_ changes: [RESPUserChange]) {
        func text(_ bytes: [UInt8]) -> String { String(decoding: bytes, as: UTF8.self) }
        for change in changes {
            // Password hashes are omitted, because they could be brute-forced.
            let rules = change.rules.map { $0.split(separator: 32).filter { $0.first != UInt8(ascii: "#") } }
            let words = rules.map { ["SETUSER", text(change.name)] + $0.map { text(Array($0)) } }
            let command = (["ACL"] + (words ?? ["DELUSER", text(change.name)])).joined(separator: " ")
            shard.node.actions.audit?(command, text(user.name), client.address)
        }
    }

    @inline(__always)
    func isAudited(_ row: Int) -> Bool { shard.auditsKeys || rows[row].traits.contains(.audited) }

    func audit(_ row: Int, _ arguments: [[UInt8]]) {
        let command = registry.commands[row]
        let subcommand = command.subcommands.isEmpty || arguments.count < 2 ? nil : command.subcommand(arguments[1])
        shard.node.actions.commandAudit?.note(subcommand ?? command, arguments, by: client)
        if command.name.hasPrefix("flush") { noteFlush(command.name) }
    }

    // MARK: Checks

    func mayCall(_ row: Int, _ arguments: [[UInt8]]) -> Bool {
        if user.allowsEverything { return true }
        let (command, number) = registry.aclSubject(row, arguments.count > 1 ? arguments[1] : [])
        return user.refusal(number, command, arguments) == nil && sortRefusal(command, number, arguments) == nil
    }

    /// Returns why the user may not run a command, or nil, and records a refusal for ACL LOG. `row` is the command's,
    /// not a subcommand's.
    func permissionError(_ row: Int, _ arguments: [[UInt8]]) -> String? {
        let (command, number) = registry.aclSubject(row, arguments.count > 1 ? arguments[1] : [])
        guard let refusal = user.refusal(number, command, arguments) else {
            return sortRefusal(command, number, arguments)
        }
        let who = "NOPERM this user has no permissions to"
        switch refusal {
        case .command:
            note(.command, Array(command.name.utf8))
            return "\(who) run the '\(command.name)' command"
        case .key(let index):
            note(.key, arguments[index])
            return "\(who) access one of the keys used as arguments"
        case .channel(let index):
            note(.channel, arguments[index])
            return "\(who) access one of the channels used as arguments"
        }
    }

    /// Returns why the current command may not remove these keys, or nil, and records a refusal for ACL LOG.
    func permissionError(_ invalidation: CategoryInvalidation, _ arguments: [[UInt8]]) -> String? {
        let (command, number) = registry.aclSubject(currentCommand.row, [])
        guard user.mayRemove(invalidation.keys, number, command, arguments) else {
            note(.key, invalidation.keys.head)
            return "NOPERM this user has no permissions to write all of these keys"
        }
        let select = Array("select".utf8)
        guard invalidation.database == nil, let row = select.withUnsafeBytes(registry.find) else { return nil }
        for database in 0..<Keyspace.databaseCount {
            if let error = permissionError(row, [select, Array(String(database).utf8)]) { return error }
        }
        return nil
    }

    private func sortRefusal(_ command: Command, _ number: Int, _ arguments: [[UInt8]]) -> String? {
        guard command.name == "sort" || command.name == "sort_ro",
            !user.mayReadEveryKey(number, command, arguments)
        else { return nil }
        return SortOptions.refusal(arguments).map { "ERR " + $0 }
    }

    /// Prepends the script rules if the command runs a script.
    func withScriptRules(_ row: Int, _ arguments: [[UInt8]]) -> [[UInt8]] {
        rows[row].traits.contains(.script) ? shard.scriptLimits.arguments + userRules + arguments : arguments
    }

    /// What goes before a script: the channels' message size limits, and `userRules`.
    func scriptRules(needsLimits: Bool) -> EncodedArguments? {
        if user.allowsEverything, !shard.isMonitored { return needsLimits ? shard.scriptLimits.encoded : nil }
        return EncodedArguments((needsLimits ? shard.scriptLimits.arguments : []) + userRules)
    }

    /// The user's permissions and, if a client is running MONITOR, a request to report the script's calls.
    private var userRules: [[UInt8]] {
        let rules = user.allowsEverything ? [] : ScriptCaller.limiting([], to: user.scriptRules)
        return shard.isMonitored ? ScriptCaller.telling(rules) : rules
    }

    /// Strips the script notes from a batch's replies, and passes them on to ACL LOG, the audit trail and monitors.
    func withoutNotes(_ replies: [UInt8]) -> [UInt8] {
        guard replies.last != UInt8(ascii: "\n") else { return replies }
        var replies = replies
        for note in ScriptNote.take(from: &replies) {
            switch note {
            case .refusal(.command, let object): self.note(.command, object, in: .lua)
            case .refusal(.key, let object): self.note(.key, object, in: .lua)
            case .refusal(.channel, let object): self.note(.channel, object, in: .lua)
            case .flush(let flush):
                shard.node.actions.commandAudit?.note(flush, by: client)
                noteFlush(flush.command)
            case .call(let database, let arguments):
                showMonitors("\(database) lua", arguments.map(RESPConnection.quoted))
            }
        }
        return replies
    }

    /// Neither keys nor unknown user names are logged: keys often contain session ids, and an unknown name may be a
    /// password typed into the wrong field.
    private func logRefusal(_ reason: AccessLog.Entry.Reason, _ object: [UInt8], user name: [UInt8]?) {
        switch reason {
        case .auth:
            reportIncident(.refusals, in: nil, "AUTH failed", as: name.flatMap { shard.users[$0] }?.name ?? [])
            shard.note(.credentials) {
                guard let name, let known = shard.users[name] else { return "\(client.address): no such user" }
                let quoted = RESPConnection.shown(known.name)
                return "\(client.address): wrong password for the user \(quoted), or it is disabled"
            }
        case .command: note(.permission, "no permission to run \(RESPConnection.shown(object))")
        case .key, .channel:
            note(
                .permission,
                in: reason == .channel ? shard.room(.channel, object) : nil,
                "no permission for a \(reason) (see ACL LOG)"
            )
        }
    }

    private func note(
        _ reason: AccessLog.Entry.Reason,
        _ object: [UInt8],
        user name: [UInt8]? = nil,
        in context: AccessLog.Entry.Context? = nil
    ) {
        logRefusal(reason, object, user: name)
        shard.node.noteRefusal(
            AccessLog.Entry(
                reason: reason,
                context: context ?? (transaction.isOpen || mixedTransaction != nil ? .multi : .toplevel),
                object: Array(object.prefix(1024)),
                user: Array((name ?? user.name).prefix(1024)),
                client: description,
                time: shard.wall
            )
        )
    }
}
