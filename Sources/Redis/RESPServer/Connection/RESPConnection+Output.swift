import FanOut
import Hubs
import Primitives
import RESP

/// Replies and messages on their way to the client.
extension RESPConnection {
    /// Queues bytes for the end of the turn, after everything that is already queued.
    func emit(_ bytes: [UInt8]) {
        if !bytes.isEmpty, beginOutput() { output.append(bytes) }
    }

    func emit(_ bytes: UnsafeRawBufferPointer) {
        if !bytes.isEmpty, beginOutput() { output.append(bytes) }
    }

    /// Returns false if the connection takes no more output.
    @inline(__always)
    private func beginOutput() -> Bool {
        guard isOpen else { return false }
        // Messages that are already listed for this connection in this turn come first.
        let list = shard.delivery.take(session.slot)
        if !list.isEmpty { output.append(shard.delivery.joined(list)) }
        shard.delivery.mark(session.slot)
        return true
    }

    /// Writes a command's whole reply, unless the client wants none.
    func answer(integer: Int) {
        if output.wantsReply, beginOutput() { output.append(integer: integer) }
        output.passReply()
    }

    /// Writes the replies to some commands, unless the client wants none.
    func answer(_ bytes: [UInt8], commands: Int) {
        if output.wantsReply { emit(bytes) }
        for _ in 0..<min(commands, 2) { output.passReply() }
    }

    /// The same for replies in a buffer, which must be emptied afterwards.
    @inline(__always)
    func answer(taking replies: inout OutputBuffer, commands: Int) {
        if output.wantsReply, !replies.isEmpty, beginOutput() { output.append(taking: &replies) }
        for _ in 0..<min(commands, 2) { output.passReply() }
    }

    /// Writes the complete reply to the current command.
    func flushReply() {
        answer(taking: &reply.buffer, commands: 1)
        reply.buffer.removeAll(keepingUpTo: 4096)
    }

    /// Writes an unsolicited push message, even if replies are turned off.
    func push(_ message: [UInt8]) {
        output.countPush(message.count)
        if output.isHolding { hold(message) } else { emit(message) }
    }

    // MARK: Holding messages back

    /// Holds messages back while a reply is incomplete.
    func holdMessages() {
        output.beginHolding()
        shard.delivery.setDirect(session.slot, false)
    }

    func releaseMessages() {
        guard output.isHolding else { return }
        shard.delivery.setDirect(session.slot, true)
        emit(output.endHolding())
    }

    func hold(_ message: [UInt8]) {
        if !output.hold(message, settings.pubsubOutput) { closeSlow() }
    }

    // MARK: Writing

    var hasUnsentOutput: Bool { !output.bytes.isEmpty || stream.queuedBytes > 0 }

    /// Writes everything that was queued in this turn, with one system call.
    func flush() {
        guard isOpen else { return }
        let list = shard.delivery.take(session.slot)
        let size = output.bytes.count + shard.delivery.bytes(of: list)
        guard size > 0, !list.isEmpty || !waitsForExec(size) else { return }
        shard.metrics.largestOutput = max(shard.metrics.largestOutput, size)
        if !output.isWritable || size > 1 << 20, isOverLimit(adding: size) { return closeSlow() }
        shard.metrics.bytesOut &+= UInt64(size)
        shard.metrics.flushes += 1
        var bytes = output.take()
        let capacity = bytes.capacity
        if !list.isEmpty {
            if !bytes.isEmpty { stream.write(bytes.take()) }
            stream.write(shard.delivery.joined(list))
            stream.flush()
        } else if capacity > ClientOutput.sharedMax {
            stream.send(bytes.take())
        } else {
            bytes.withUnsafeBytes { stream.send(copying: $0) }
        }
        output.wasWritten(bytes, spare: &shard.replies)
        // Listeners share their messages, and have limits of their own.
        if !output.isWritable, isOpen, !isSubscriber, !client.has(.monitor) {
            shard.unread.note(id, queued: stream.queuedBytes, written: size, capacity: capacity, at: shard.now)
        }
        finishIfEnded()
        if pipeline.isHoldingBack || pipeline.hasRest { proceed() }
    }

    /// True if the output only confirms the queued commands of an EXEC that is running. A client that has sent them
    /// together needs nothing before its reply, and would wake up twice.
    @inline(__always)
    private func waitsForExec(_ size: Int) -> Bool {
        guard !pipeline.isIdle, let commands = pipeline.transactionSize else { return false }
        return size == "+OK\r\n".utf8.count + commands * "+QUEUED\r\n".utf8.count && size <= 4096 && !tracking.isOn
    }

    func writabilityChanged(_ isWritable: Bool) {
        output.setWritable(isWritable)
        guard isWritable else { return }
        if stream.queuedBytes == 0 { shard.unread.note(id, queued: 0, at: shard.now) }
        exportLater()
        if pipeline.isHoldingBack || pipeline.hasRest { proceed() }
    }

    // MARK: Slow readers

    private var unreadBytes: Int { output.isWritable ? 0 : stream.queuedBytes }

    /// Instead of closing a client that leaves much unread, we apply backpressure and delay its next command. Long
    /// replies are first handed to the stream, where the node counts them.
    var isBackedUp: Bool {
        if output.bytes.count > 4 << 20 || !output.isWritable && !shard.unread.memory.hasRoom { return true }
        let limit = shard.settings.normalOutput.hard
        return limit > 0 && UInt64(output.bytes.count + unreadBytes) > limit
    }

    /// Called at each tick while the node counts replies that this client has not read.
    func checkUnreadReplies() {
        shard.unread.note(id, queued: stream.queuedBytes, at: shard.now)
        guard shard.unread.isInTheWay(id) else {
            if pipeline.isHoldingBack { proceed() }
            return
        }
        shard.metrics.slowNormal += 1
        note(.slow, "has stopped reading its replies or is too slow, and other clients wait for their memory")
        close()
    }

    /// Called about once a second. Returns true if the client reads too slowly.
    func sweepOutput() -> Bool {
        output.noteUnread(unreadBytes, at: shard.now)
        guard !output.isWritable, isOverLimit(adding: 0) else { return false }
        closeSlow()
        return true
    }

    private func isOverLimit(adding size: Int) -> Bool {
        output.exceeds(
            isSubscriber ? settings.pubsubOutput : settings.normalOutput,
            waiting: stream.queuedBytes + size,
            isListener: isSubscriber || client.has(.monitor),
            at: shard.now
        )
    }

    /// The connection is closed after the current input, because one of its methods may be on the stack.
    private func closeSlow() {
        guard output.markSlow() else { return }
        noteSlowReading()
        shard.closeLater(self)
    }
}
