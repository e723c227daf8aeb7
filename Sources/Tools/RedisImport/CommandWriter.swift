import DequeModule
import RESP

/// Applies a source's commands in order and exactly once, even if the connection or the target node is lost.
///
/// Commands are sent in transactions, with one in flight at a time. The last command of each records the source's
/// position (`ImportProgress`), so after a reconnect that key shows whether the transaction took effect. If a
/// transaction spans key partitions, or a node does not know one of its commands, they are sent one by one.
package struct CommandWriter {
    package enum Label: Sendable {
        case preparation
        case transaction
        case command(name: String, key: [UInt8])
        case mark
    }

    /// Commands that take effect together: one of the source's, or one of its transactions.
    private struct Step {
        var commands: [(database: Int, words: [[UInt8]])] = []
        var size = 0
        var position: ReplicationPosition?
        var database = 0
    }

    private static let batchSize = 1 << 20
    private static let batchCount = 5000
    /// A node accepts 6 MiB for a transaction.
    private static let transactionSize = 5 << 20

    package var session = TargetSession<Label>()
    /// Everything up to here has taken effect.
    package private(set) var applied: ReplicationPosition?
    package private(set) var commands = 0
    package private(set) var refusals = Refusals()
    /// Commands that the nodes do not know.
    package private(set) var unknown: Set<String> = []
    package var mark: ImportProgress
    private var steps: Deque<Step> = []
    private var open = Step()
    private var gathered = 0
    private var sent: Step?
    /// The source's position beyond what was sent, if none of the commands since then affected keys.
    private var behind: ReplicationPosition?
    private var isOneByOne = false
    private var isSpread = false
    private var mustSendAgain = false

    package init(mark: ImportProgress) {
        self.mark = mark
        applied = mark.position
    }

    /// False if the source must wait.
    package var hasCapacity: Bool { gathered < 8 * CommandWriter.batchSize }
    /// True if nothing is queued or in flight. Commands of an incomplete transaction may be left.
    package var isIdle: Bool { steps.isEmpty && sent == nil }
    /// True if the next transaction may be sent.
    package var isAnswered: Bool { sent == nil }
    /// The number of commands of a transaction whose end has not arrived.
    package var openCount: Int { open.commands.count }

    package mutating func append(_ commands: [[[UInt8]]], database: Int) {
        for words in commands {
            let size = words.reduce(16) { $0 + $1.count + 16 }
            open.commands.append((database, words))
            open.size += size
            gathered += size
        }
    }

    package mutating func refuse(_ reason: String, _ words: [[UInt8]]) {
        refusals.add(reason, words.count > 1 ? words[1] : [])
    }

    /// Notes that the source is at `position` now, and that its next command concerns `database`. Within a transaction,
    /// commands wait for its end, unless they are too many for one transaction here.
    package mutating func advance(to position: ReplicationPosition?, database: Int, isInTransaction: Bool) {
        guard !isInTransaction || open.size > CommandWriter.transactionSize else { return }
        open.position = position
        open.database = database
        if open.commands.isEmpty {
            if var last = steps.popLast() {
                last.position = position
                last.database = database
                steps.append(last)
            } else if sent == nil {
                applied = position
            } else {
                behind = position
            }
        } else {
            steps.append(open)
        }
        open = Step()
    }

    /// Sends the queued commands, unless a transaction is still in flight.
    package mutating func flush() {
        if mustSendAgain, let sent {
            mustSendAgain = false
            return send(sent)
        }
        guard sent == nil, var batch = steps.popFirst() else { return }
        while let next = steps.first, batch.size + next.size <= CommandWriter.batchSize,
            batch.commands.count < CommandWriter.batchCount
        {
            batch.commands += next.commands
            batch.size += next.size
            batch.position = next.position
            batch.database = next.database
            steps.removeFirst()
        }
        isOneByOne = isSpread || batch.size > CommandWriter.transactionSize + CommandWriter.batchSize
        send(batch)
    }

    private mutating func send(_ batch: Step) {
        sent = batch
        if !isOneByOne { session.send("MULTI", label: .preparation) }
        var database: Int?
        for command in batch.commands {
            if command.database != database {
                session.send("SELECT", String(command.database), label: .preparation)
                database = command.database
            }
            let name = CommandTranslator.upper(command.words[0])
            let key = command.words.count > 1 ? command.words[1] : []
            session.send(command.words, isOneByOne ? .command(name: name, key: key) : .preparation)
        }
        session.send("SELECT", "0", label: .preparation)
        mark.position = batch.position
        mark.database = batch.database
        session.send(mark.command, isOneByOne ? .mark : .preparation)
        if !isOneByOne { session.send("EXEC", label: .transaction) }
    }

    // MARK: Replies

    package mutating func receive(_ bytes: UnsafeRawBufferPointer) throws(TargetFailure) {
        do {
            for reply in try session.receive(bytes) { try take(reply.value, reply.label) }
        } catch let failure as TargetFailure {
            throw failure
        } catch {
            throw .interrupted("a node replied \(error)")
        }
    }

    private mutating func take(_ reply: RESPValue, _ label: Label) throws(TargetFailure) {
        guard let batch = sent else { return }
        switch label {
        case .preparation: break
        case .transaction:
            if let replies = reply.elements {
                // SELECT is answered, too.
                var names: [(String, [UInt8])] = []
                var database: Int?
                for command in batch.commands {
                    if command.database != database { names.append(("SELECT", [])) }
                    database = command.database
                    let key = command.words.count > 1 ? command.words[1] : []
                    names.append((CommandTranslator.upper(command.words[0]), key))
                }
                for (reply, (name, key)) in zip(replies, names) {
                    if let error = reply.errorText { try note(error, name, key) }
                }
                complete(batch)
            } else {
                let error = reply.errorText ?? "no answer"
                if TargetFailure.isTemporary(error) {
                    mustSendAgain = true
                    return
                }
                isSpread = isSpread || error.hasPrefix("CROSSSLOT") || error.contains("single key partition")
                isOneByOne = true
                send(batch)
            }
        case .command(let name, let key): if let error = reply.errorText { try note(error, name, key) }
        case .mark: complete(batch)
        }
    }

    private mutating func note(_ error: String, _ name: String, _ key: [UInt8]) throws(TargetFailure) {
        if let failure = TargetFailure.of(error) { throw failure }
        if CommandWriter.isHarmless(error) { return }
        if error.hasPrefix("ERR unknown command") {
            unknown.insert(name)
            refusals.add(name, key)
        } else {
            refusals.add("\(name): \(error)", key)
        }
    }

    /// A key that the source changed just before its expiry may have expired here. The source will delete it, too, so
    /// nothing is missing. And each master of a Redis Cluster deletes its own copy of a library.
    private static func isHarmless(_ error: String) -> Bool {
        ["ERR no such key", "ERR The XGROUP subcommand requires the key to exist", "NOGROUP", "ERR Library not found"]
            .contains { error.hasPrefix($0) }
    }

    private mutating func complete(_ batch: Step) {
        applied = behind ?? batch.position
        behind = nil
        commands += batch.commands.count
        gathered -= batch.size
        sent = nil
    }

    /// Continues over a new connection. `found` is the current value of the progress key.
    package mutating func reconnect(found: ImportProgress?) throws(TargetFailure) {
        session = TargetSession()
        guard let batch = sent else { return }
        guard batch.position != nil, let found else { throw .interrupted("the connection to the node was lost") }
        if found.position == batch.position {
            complete(batch)
        } else if isOneByOne {
            throw .interrupted("the connection to the node was lost")
        } else {
            mustSendAgain = true
        }
    }
}
