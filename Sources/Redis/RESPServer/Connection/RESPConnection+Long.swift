import Hubs
import Keys
import Primitives
import RESP

/// Commands that are too long for one log entry, such as a SET of 20 MiB. Their arguments go to the key partition in
/// parts. This is transparent to clients, except that such a command is not pipelined with others.
extension RESPConnection {
    /// Commands with more bytes than this go in parts, unless some members of the cluster are too old for that.
    static let longCommand = 4 << 20
    /// The threshold inside a transaction. It is lower, because all the other commands must fit into one batch.
    private static let longInTransaction = 1 << 20

    func isLong(_ bytes: Int, inTransaction: Bool = false) -> Bool {
        bytes > (inTransaction ? RESPConnection.longInTransaction : RESPConnection.longCommand)
    }

    /// Runs a command of which nothing has been sent yet.
    func runLong(_ row: Int, _ arguments: [[UInt8]], _ partition: Int) {
        begin(row, arguments)
        sendParts(of: withScriptRules(row, arguments), to: partition) { run in
            _ = self.pipeline.takeParts()
            self.ask([partition], self.batch(run), isReadOnly: false) { replies in
                self.reply.raw(self.withoutNotes(replies[0]))
                self.forgetReads(row, arguments)
                self.completeCommand()
            }
        }
    }

    /// Invalidates what a long command has read for a tracking client, because the invalidation for a later change may
    /// have overtaken the reply. This one is held back until the reply is written.
    private func forgetReads(_ row: Int, _ arguments: [[UInt8]]) {
        let command = registry.commands[row]
        guard tracking.isOn, command.flags.contains(.readonly) || command.group == .scripting else { return }
        holdMessages()
        let keys = command.keyPositions(arguments) ?? []
        let read = tracking.takeAwaitedKeys() + keys.map { arguments[$0.index] }
        if !read.isEmpty { invalidate(.keys(read)) }
    }

    /// Sends the arguments, and passes the command that runs them to `done`. An error ends the current command.
    func sendParts(of arguments: [[UInt8]], to partition: Int, _ done: @escaping ([[UInt8]]) -> Void) {
        var writer = ByteWriter(capacity: arguments.reduce(8) { $0 + $1.count + 8 })
        KeyBatch.write(arguments, to: &writer)
        let ticket = KeyTicket(number: shard.broker.nextTicket(), partition: partition)
        pipeline.beginParts(ticket)
        sendPart(writer.bytes[...], of: ticket, done)
    }

    private func sendPart(_ rest: ArraySlice<UInt8>, of ticket: KeyTicket, _ done: @escaping ([[UInt8]]) -> Void) {
        let part = rest.prefix(CommandPipeline.partBytes)
        guard pipeline.launchPart(bytes: part.count, &shard.budget) else {
            pipeline.wait(for: .capacity { self.sendPart(rest, of: ticket, done) })
            return shard.awaitCapacity(self)
        }
        var batch = KeyBatch(kind: .commands)
        batch.ticket = ticket.number
        let words = [Array(".part".utf8), Decimal.bytes(of: Int64(rest.startIndex)), Array(part)]
        batch.items = [.command(database: client.database, arguments: words)]
        // A failed part has changed no keys, so the reason does not matter.
        ask([ticket.partition], batch.encoded(), isReadOnly: false, isLenient: true) { replies in
            self.pipeline.landPart(&self.shard.budget)
            guard replies[0].starts(with: "$16\r\n".utf8) else {
                self.dropParts()
                let isKnown = replies[0].starts(with: "-TRYAGAIN".utf8)
                if isKnown { self.reply.raw(replies[0]) } else { self.fail(RESPConnection.partRefused) }
                return self.completeCommand()
            }
            let left = rest.dropFirst(part.count)
            if left.isEmpty { return done([Array(".run".utf8), Array(replies[0].dropFirst(5).prefix(16))]) }
            self.sendPart(left, of: ticket, done)
        }
    }

    private static let partRefused = "LOADING no quorum for these keys, nothing was done"

    /// Discards the parts that are staged at key partitions and will not run.
    func dropParts() {
        let parts = pipeline.takeParts()
        guard !parts.isEmpty else { return }
        for ticket in parts { shard.broker.cancel(ticket: ticket.number, keyPartition: ticket.partition) }
        shard.noteBrokerCall()
    }
}
