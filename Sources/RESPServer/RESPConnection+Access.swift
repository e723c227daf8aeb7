import Hubs
import Keys
import Primitives

/// Who the client is, and what it may do.
extension RESPConnection {
    // MARK: Logging in

    /// Returns false if there is no such user, or the password is wrong.
    func logIn(_ name: [UInt8], _ password: [UInt8]) -> Bool {
        // Made for unknown users, too, so that the time does not tell which names exist.
        let digest = shard.node.actions.digest(password)
        guard let found = shard.users[name], found.accepts(digest) else {
            note(.auth, commandInHand.arguments.first ?? [], user: name)
            return false
        }
        user = found
        isAuthenticated = true
        return true
    }

    /// As for a new connection.
    func logOut() {
        user = shard.users.defaultUser
        isAuthenticated = user.isOpen
    }

    /// Called when users have changed. A client of a removed user is closed, and so is one that listens to channels
    /// that its user may not use any more.
    func follow(_ users: UserTable) {
        // A client that changes users gets its reply first.
        if case .users = waiting { return }
        guard let now = users[user.name] else { return close() }
        guard now !== user else { return }
        user = now
        if now.name == RedisUser.defaultName, now.isOpen { isAuthenticated = true }
        if isSubscriber, !mayKeepSubscriptions { close() }
    }

    private var mayKeepSubscriptions: Bool {
        user.allowsEverything
            || (Array(channels.keys) + shardChannels.keys).allSatisfy { user.mayUse(channel: $0, isPattern: false) }
                && subscribedPatterns.keys.allSatisfy { user.mayUse(channel: $0, isPattern: true) }
    }

    // MARK: Checks

    func mayCall(_ row: Int, _ arguments: [[UInt8]]) -> Bool {
        if user.allowsEverything { return true }
        let (command, number) = table.ruled(row, arguments.count > 1 ? arguments[1] : [])
        return user.refusal(number, command, arguments) == nil && sortRefusal(command, number, arguments) == nil
    }

    /// Returns why the user may not make a call, or nil, and notes a refusal for ACL LOG. `row` is that of the command,
    /// not of a subcommand.
    func refusalOfUser(_ row: Int, _ arguments: [[UInt8]]) -> String? {
        let (command, number) = table.ruled(row, arguments.count > 1 ? arguments[1] : [])
        guard let refusal = user.refusal(number, command, arguments) else {
            return sortRefusal(command, number, arguments)
        }
        let who = "NOPERM this user has no permissions to"
        switch refusal {
        case .command:
            note(.command, Array(command.name.utf8))
            return "\(who) run the '\(command.name)' command"
        case .key(let place):
            note(.key, arguments[place])
            return "\(who) access one of the keys used as arguments"
        case .channel(let place):
            note(.channel, arguments[place])
            return "\(who) access one of the channels used as arguments"
        }
    }

    private func sortRefusal(_ command: Command, _ number: Int, _ arguments: [[UInt8]]) -> String? {
        guard command.name == "sort" || command.name == "sort_ro",
            !user.mayReadEveryKey(number, command, arguments)
        else { return nil }
        return SortOptions.refusal(arguments).map { "ERR " + $0 }
    }

    /// Returns the call with the rules for its script, if it runs one: what the user may do, the sizes that channels
    /// take, and the wish to know what the script calls if there is a monitor.
    func withScriptRules(_ row: Int, _ arguments: [[UInt8]], needsLimits: Bool = true) -> [[UInt8]] {
        guard table.rows[row].traits.contains(.script) else { return arguments }
        var call = user.allowsEverything ? arguments : ScriptCaller.limiting(arguments, to: user.scriptRules)
        guard shard.broker.featureLevel >= 3 else { return call }
        if shard.isMonitored { call = ScriptCaller.telling(call) }
        guard needsLimits else { return call }
        return call.isEmpty ? shard.scriptLimits : shard.scriptLimits + call
    }

    /// Removes what a unit tells of its scripts from its replies. Refusals are for ACL LOG, and calls for monitors.
    func withoutNotes(_ replies: [UInt8]) -> [UInt8] {
        guard replies.last != UInt8(ascii: "\n") else { return replies }
        var replies = replies
        for note in ScriptNote.take(from: &replies) {
            switch note {
            case .refusal(.command, let object): self.note(.command, object, in: .lua)
            case .refusal(.key, let object): self.note(.key, object, in: .lua)
            case .refusal(.channel, let object): self.note(.channel, object, in: .lua)
            case .call(let database, let arguments):
                showMonitors("\(database) lua", arguments.map(RESPConnection.quoted))
            }
        }
        return replies
    }

    /// The node's log gets neither keys nor unknown names: the former often contain ids of sessions, and the latter may
    /// be passwords in the wrong place.
    private func tell(_ reason: AccessLog.Entry.Reason, _ object: [UInt8], user name: [UInt8]?) {
        switch reason {
        case .auth:
            shard.note(.credentials) {
                guard let name, let known = shard.users[name] else { return "\(address): there is no such user" }
                return "\(address): wrong password for the user \(RESPConnection.shown(known.name)), or it is off"
            }
        case .command: note(.permission, "it may not run \(RESPConnection.shown(object))")
        case .key, .channel: note(.permission, "it may not use a \(reason), which ACL LOG names")
        }
    }

    private func note(
        _ reason: AccessLog.Entry.Reason,
        _ object: [UInt8],
        user name: [UInt8]? = nil,
        in context: AccessLog.Entry.Context? = nil
    ) {
        tell(reason, object, user: name)
        shard.node.noteRefusal(
            AccessLog.Entry(
                reason: reason,
                context: context ?? (transaction != nil || mixedTransaction != nil ? .multi : .toplevel),
                object: Array(object.prefix(1024)),
                user: Array((name ?? user.name).prefix(1024)),
                client: description,
                time: shard.wall
            )
        )
    }
}
