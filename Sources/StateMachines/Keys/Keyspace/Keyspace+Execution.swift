import Primitives
import RESP

extension Keyspace {
    package enum Outcome: Equatable, Sendable {
        /// The reply is written.
        case replied
        /// Nothing is written. The reply will be in `served`.
        case blocked
    }

    /// False while some replicas may not know the newer options and results, and all answer as version 0.3.0 does.
    var hasRedis8Commands: Bool { level >= FeatureLevel.redis8Commands }

    /// Runs one command whose name and number of arguments are valid. The caller then calls `serveWaiters`; for a
    /// transaction, only after its last command.
    @discardableResult
    package mutating func execute(_ call: Call, _ reply: inout RESPWriter) -> Outcome {
        // A command that not all members know is unknown to every replica, so that old and new replicas agree.
        guard let row = commands.find(call.arguments[0]), commands.rows[row].level <= level else {
            reply.error("ERR unknown command '\(String(decoding: call.arguments[0], as: UTF8.self))'")
            return .replied
        }
        return run(row, call, &reply)
    }

    @discardableResult
    package mutating func execute(_ call: StoredCall, _ reply: inout RESPWriter) -> Outcome {
        call.lend { execute($0, &reply) }
    }

    /// Runs the command of this row, which the keyspace's feature level includes.
    @discardableResult @inline(__always)
    mutating func run(_ row: Int, _ call: Call, _ reply: inout RESPWriter) -> Outcome {
        recorder.isActive ? runRecording(row, call, &reply) : perform(row, call, &reply)
    }

    /// Like `run`, but the recorder does not see this command itself.
    mutating func perform(_ row: Int, _ call: Call, _ reply: inout RESPWriter) -> Outcome {
        let mark = reply.count
        counted = (-1, -1)
        reply.spellsOutWholeDoubles = hasRedis8Commands
        let before = version
        let limit = reply.limit
        reply.limit = commands.rows[row].replyKind.end(at: mark, within: limit)
        defer {
            reply.limit = limit
            invalidateDependents(upToVersion: before)
        }
        do throws(CommandError) {
            if commands.rows[row].takesMemory {
                // A script can make arguments of any length.
                try checkGrowth(by: call.isFromScript ? call.arguments.reduce(0) { $0 + $1.count } : 0)
            }
            try commands.rows[row].run(&self, call, &reply)
        } catch {
            if !reply.isOverflowed {
                reply.rollBack(to: mark)
                if error == .blocked { return .blocked }
                reply.error(error == .tooMuchGrowth ? error.text + aftermath(of: call) : error.text)
            }
        }
        if reply.isOverflowed { refuseReply(to: call, row, from: mark, &reply) }
        return .replied
    }

    @inline(never)
    private mutating func refuseReply(to call: Call, _ row: Int, from mark: Int, _ reply: inout RESPWriter) {
        reply.rollBack(to: mark)
        let kind = isReading ? .read : commands.rows[row].replyKind
        reply.error(kind.refusal(limit: limits.replyBytes) + aftermath(of: call))
        hasRefusedReply = true
        recorder.abandon()
    }

    /// A limit can stop a script after its first write, and the error must not suggest that it has done nothing.
    private func aftermath(of call: Call) -> String {
        call.isFromScript && !isReading ? ". What the script has written so far remains" : ""
    }

    // MARK: Waiting

    /// Lets the command wait until one of `keys` changes or `deadline` is reached (milliseconds since 1970; 0: for
    /// ever). Throws `.blocked`. If there is no connection that can wait, the command is answered like after a timeout.
    ///
    /// `call` runs again exactly as it is given here. A command that means "from now on" must therefore contain an
    /// absolute position (XREAD `$`). It only runs if the value of the changed key has the given `type` (as `TYPE`
    /// names it; nil: any).
    ///
    /// - Parameter replacing: arguments that the command has instead of its own when it runs again.
    mutating func block(
        _ call: Call,
        replacing: [Int: [UInt8]] = [:],
        at keys: Arguments,
        for type: String? = nil,
        until deadline: Int64,
        onTimeout: Waiters.Timeout,
        wakesOnRemoval: Bool = false,
        _ reply: inout RESPWriter
    ) throws(CommandError) {
        guard let waiter = call.waiter else {
            Keyspace.writeTimeout(onTimeout, &reply)
            return
        }
        guard waiters.count < Keyspace.waitersMax || call.isRetry else {
            throw .message("ERR max number of blocked clients reached")
        }
        var stored = StoredCall(call)
        for (index, argument) in replacing { stored.arguments[index] = argument }
        waiters.add(
            waiter,
            Waiters.Waiter(
                call: stored,
                version: reply.version,
                keys: keys.map { DatabaseKey(database: call.database, key: $0.owned) },
                type: type,
                deadline: deadline,
                onTimeout: onTimeout,
                arrival: 0,
                wakesOnRemoval: wakesOnRemoval
            )
        )
        throw .blocked
    }

    package static let waitersMax = 100_000

    /// Converts the timeout of a blocking command, in seconds with a fraction, to a deadline. 0 stays 0.
    func blockDeadline(seconds text: BorrowedBytes) throws(CommandError) -> Int64 {
        guard let seconds = Decimal.double(text) else {
            throw .message("ERR timeout is not a float or out of range")
        }
        let milliseconds = (seconds * 1000).rounded(.up)
        if milliseconds < 0 { throw .message("ERR timeout is negative") }
        if milliseconds == 0 { return 0 }
        guard milliseconds < 0x1p62, now < 1 << 62 else { throw .message("ERR timeout is out of range") }
        return now + Int64(milliseconds)
    }

    /// Runs the commands that wait for changed keys, first come, first served, until none of them can proceed.
    @inline(__always)
    package mutating func serveWaiters() { if waiters.hasChanged { serveChanged() } }

    @inline(never)
    private mutating func serveChanged() {
        if recorder.isActive { recorder.note(.serve) }
        recorder.pause()
        defer { recorder.resume() }
        while waiters.hasChanged {
            for key in waiters.takeChanged() { serveWaiters(at: key) }
        }
    }

    private mutating func serveWaiters(at key: DatabaseKey) {
        var arrival: UInt64 = 0
        while let id = waiters.next(at: key, after: arrival), let waiter = waiters.waiters[id] {
            arrival = waiter.arrival
            if waiter.isSuspended { continue }
            if !waiter.wakesOnRemoval {
                guard let type = peek(key.database, key.key)?.typeName else {
                    if waiters.wakesOnRemoval(key) { continue }
                    return
                }
                if let wanted = waiter.type, wanted != type { continue }
            }
            retry(id, waiter)
        }
    }

    private mutating func retry(_ id: WaiterID, _ waiter: Waiters.Waiter) {
        var writer = RESPWriter(version: waiter.version)
        writer.limit = limits.replyBytes
        // A refusal of this reply is not one of the command that has ended the wait.
        let hadRefusedReply = hasRefusedReply
        defer { hasRefusedReply = hadRefusedReply }
        let outcome = waiter.call.lend { call -> Outcome in
            var call = call
            call.isRetry = true
            if admits(call[0]) { return execute(call, &writer) }
            writer.error(Keyspace.outOfMemory)
            return .replied
        }
        guard outcome == .replied else { return }
        waiters.remove(id)
        // All readers of a stream get the same reply, and share its memory.
        let (reply, last) = (writer.buffer.take(), served.last?.reply)
        served.append(ServedWaiter(waiter: id, reply: last.flatMap { $0 == reply ? $0 : nil } ?? reply))
    }

    /// Answers the waiters that have timed out.
    package mutating func timeOutWaiters() {
        while let id = waiters.firstDue(now) {
            if waiters.waiters[id]?.onTimeout == .retry, let waiter = waiters.remove(id) {
                retry(id, waiter)
            } else {
                unblock(id)
            }
        }
    }

    /// The earliest deadline of a waiter, in milliseconds since 1970.
    package var nextTimeout: Int64? { waiters.nextDeadline }
    package var waiterCount: Int { waiters.count }

    /// Ends a wait with an error (CLIENT UNBLOCK), or like a timeout. Returns false if there is no such wait.
    @discardableResult
    package mutating func unblock(_ id: WaiterID, error: String? = nil) -> Bool {
        guard let waiter = waiters.remove(id) else { return false }
        var writer = RESPWriter(version: waiter.version)
        if let error { writer.error(error) } else { Keyspace.writeTimeout(waiter.onTimeout, &writer) }
        served.append(ServedWaiter(waiter: id, reply: writer.bytes))
        return true
    }

    package func isWaiting(_ id: WaiterID) -> Bool { waiters.waiters[id] != nil }

    /// Ends a wait without an answer, because the connection is gone.
    package mutating func forget(_ id: WaiterID) {
        waiters.remove(id)
        parts.forget(id)
    }

    /// Ends all waits of a relay without a reply, and drops its incomplete multi-part commands and its subscribers.
    package mutating func forget(relay: UInt64) {
        for id in waiters.of(relay: relay) { waiters.remove(id) }
        parts.forget(relay: relay)
        subscribers.forget(relay: relay)
    }

    private static func writeTimeout(_ timeout: Waiters.Timeout, _ reply: inout RESPWriter) {
        switch timeout {
        case .null: reply.null()
        case .nullArray, .retry: reply.nullArray()
        }
    }
}
