import Hubs
import JSON
import Keys
import Primitives
import RESP
import Rooms
import Tracing

/// PUBLISH, SPUBLISH, and channel queries.
extension RESPConnection {
    /// Runs a PUBLISH or SPUBLISH of a transaction. It may follow others that are in flight.
    func publishInTransaction(_ arguments: [[UInt8]], _ kind: RESPNode.ChannelKind) {
        var publish = PendingPublish(row: currentCommand.row, started: currentCommand.started)
        publish.name = arguments[0].withUnsafeBytes { CommandSpelling($0) }
        let answer = arguments[1].withUnsafeBytes { name in
            arguments[2].withUnsafeBytes { payload in offer(kind, name, payload, as: &publish) }
        }
        guard let answer, !pipeline.isPublishing else {
            return expectAnswer(publish, bytes: arguments[2].count, answer)
        }
        write(answer)
    }

    /// Turns a transaction's PUBLISH to a stored room into a command on keys, so that it takes effect exactly if the
    /// writes do. Returns nil for any other command, and for a PUBLISH that `offer` will refuse.
    func forwardedByKeys(_ row: Int, _ arguments: @autoclosure () -> [[UInt8]]) -> [[UInt8]]? {
        guard rows[row].traits.contains(.publish), !rows[row].traits.contains(.sharded) else { return nil }
        let arguments = arguments()
        let (name, payload) = (arguments[1], arguments[2])
        guard name.withUnsafeBytes({ isValid(channel: $0) }) else { return nil }
        let room = shard.room(.channel, name)
        guard shard.broker.forwardsFromKeys(to: room),
            shard.settings.messageLimits.exceeded(by: payload.count, in: room) == nil
        else { return nil }
        audit(name, isPublish: true)
        shard.metrics.publishes &+= 1
        if isSubscriber { holdMessages() }
        return [Array(KeyPublication.command.utf8), name, payload]
    }

    private func isValid(channel name: UnsafeRawBufferPointer) -> Bool {
        !name.isEmpty && name.count <= shard.settings.channelBytes && !ChannelName.isReserved(name)
    }

    /// Takes a PUBLISH or SPUBLISH outside of a transaction. Several may be in flight. The payload is read directly
    /// from the input. Returns false if the command must wait.
    func takePublish(_ command: ParsedCommand) -> Bool {
        guard pipeline.isPublishing ? pipeline.admitPublish(holdsMessages: output.isHolding, shard.budget) : settle()
        else { return false }
        noteTaken(command)
        let kind: RESPNode.ChannelKind = rows[command.row].traits.contains(.sharded) ? .shard : .channel
        var publish = PendingPublish(row: command.row, started: shard.now, name: CommandSpelling(command[0]))
        let answer = offer(kind, command[1], command[2], as: &publish)
        if let answer, !pipeline.isPublishing {
            finish(publish, answer)
        } else {
            expectAnswer(consume publish, bytes: command[2].count, answer)
        }
        return true
    }

    /// Hands a message to the broker. Returns nil if `published` will get the answer.
    private func offer(
        _ kind: RESPNode.ChannelKind,
        _ name: UnsafeRawBufferPointer,
        _ payload: UnsafeRawBufferPointer,
        as publish: inout PendingPublish
    ) -> Result<Int, RequestError>? {
        if listenerRole.kind == .sentinel { return .success(0) }
        guard isValid(channel: name) else { return .failure(.notStored) }
        let shard = shard
        if let limit = shard.settings.messageLimits.exceeded(by: payload.count, in: shard.room(kind, [UInt8](name))) {
            let room = shard.room(kind, [UInt8](name))
            reportIncident(.refusals, in: room, "publish: over max_message_size")
            shard.node.actions.refused?(.limit) { "\(client.address): its message to \(room) is over max_message_size" }
            return .failure(.messageTooLarge(limit: limit))
        }
        if kind == .channel { audit([UInt8](name), isPublish: true) }
        let message = shard.withRoom(kind, name) {
            PlainMessage(room: $0, payload: payload, isJSON: PayloadForm.isJSON(payload))
        }
        shard.metrics.publishes &+= 1
        shard.noteBrokerCall()
        let count = shard.broker.publishCounted(token(pipeline.nextRequest), message)
        publish.message = consume message
        return count.map { .success($0) }
    }

    /// Adds the publish that was just offered to those in flight, because it or an earlier one has no answer yet.
    private func expectAnswer(
        _ publish: consuming PendingPublish,
        bytes: Int,
        _ answer: Result<Int, RequestError>?
    ) {
        // The replies of a transaction are sent together anyway.
        let inBurst = mixedTransaction == nil
        pipeline.launchPublish(consume publish, bytes: bytes, answer: answer, inBurst: inBurst, &shard.budget)
        // In RESP3, a client gets its own message after the reply to its publish.
        if isSubscriber { holdMessages() }
    }

    private func write(_ answer: Result<Int, RequestError>) {
        switch answer {
        case .success(let count): reply.integer(count)
        case .failure(.notStored):
            reply.error("ERR invalid channel: its name has 1 to \(settings.channelBytes) bytes and is not reserved")
        case .failure(let error): reply.error(RESPConnection.channelErrorText(of: error))
        }
    }

    func published(_ request: UInt64, _ result: Result<Int, RequestError>) {
        if pipeline.answerPublish(request, result) { writePublishReplies() }
    }

    /// Writes the replies that have waited too long for the rest of their burst. Returns true if others still wait.
    func releaseOverdueReplies() -> Bool {
        let isWaiting = pipeline.updateBursts(at: shard.now)
        if pipeline.isPublishing { writePublishReplies() }
        return isWaiting
    }

    private func writePublishReplies() {
        while let (publish, answer) = pipeline.nextPublish(&shard.budget) {
            // Delivery is at most once. An error would make the client retry a publish whose outcome is unknown.
            if case .failure(let error) = answer, !error.isDefinite { return closeOnUnknownOutcome() }
            finish(publish, answer)
        }
        if mixedTransaction != nil { return continueTransaction() }
        if pipeline.isIdle { releaseMessages() }
        proceed()
    }

    private func finish(_ publish: borrowing PendingPublish, _ answer: Result<Int, RequestError>) {
        let microseconds = (shard.now - publish.started).nanoseconds / 1000
        if isSlow(microseconds), let message = publish.message {
            let channel = shard.channel(message.room).name
            noteSlow(microseconds, publish: PublishExcerpt(publish.name, channel: channel, body: message.body))
        }
        guard case .success(let count) = answer, mixedTransaction == nil else {
            let mark = reply.count
            write(answer)
            count(publish.row, microseconds: microseconds, replyAt: mark)
            if mixedTransaction == nil { flushReply() }
            return
        }
        shard.metrics.commands[publish.row].called(microseconds: microseconds, failed: false)
        self.answer(integer: count)
    }

    @inline(__always)
    func audit(_ name: @autoclosure () -> [UInt8], isPublish: Bool = false, isPattern: Bool = false) {
        guard let audit = shard.node.actions.auditChannel else { return }
        audit(
            RESPActions.ChannelUse(
                isPublish: isPublish,
                name: name(),
                isPattern: isPattern,
                user: client.user.name,
                address: client.address
            )
        )
    }

    static func channelErrorText(of error: RequestError) -> String {
        switch error {
        case .tooManySubscriptions: "ERR too many subscriptions"
        case .busy: "LOADING too much is in flight, nothing was done"
        // After LOADING, redis-py would repeat the whole pipeline, including the commands that have succeeded.
        case .shed: "ERR overloaded: low-priority rooms are being shed, try again later; nothing was done"
        case .noQuorum: "LOADING no quorum for this channel, nothing was done"
        case .keyed: "ERR the channel is a keyed room, which does not accept PUBLISH"
        case .diskFull: RESPConnection.diskFull
        case .noMemory(let growth): RESPConnection.noMemory(for: growth)
        case .standby(let primary): "READONLY " + RequestError.standbyText(primary: primary)
        case .messageTooLarge(let limit): ChannelLimits.refusal(limit: limit)
        case .refused(.limitReached):
            "ERR the channel is new and its partition has limits.rooms_per_partition rooms in use, nothing was done"
        case .refused(.changeRefused): "ERR the type vencejo.change is reserved in editable rooms, nothing was done"
        default: "ERR the request failed"
        }
    }

    // MARK: Queries

    /// Asks the cluster about channels. The current command waits, and is completed after `write`.
    func askChannels(_ query: ChannelQuery, _ write: @escaping (ChannelReply) -> Void) {
        let request = pipeline.reserveRequests(1)
        pipeline.wait(for: .channels(request: request, write: write))
        shard.broker.channels(token(request), query: query)
        shard.noteBrokerCall()
    }

    func channelsAnswered(_ request: UInt64, _ result: Result<ChannelReply, RequestError>) {
        guard case .channels(request, let write) = pipeline.awaited else { return }
        switch result {
        case .success(let answer):
            write(answer)
            if reply.count == 0 { fail("ERR no answer") }
        case .failure(let error): fail(RESPConnection.channelErrorText(of: error))
        }
        completeCommand()
    }
}
