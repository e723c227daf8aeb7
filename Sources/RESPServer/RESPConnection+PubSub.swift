import ClientProtocol
import DequeModule
import Hubs
import Keys
import Primitives
import RESP
import Rooms

/// The acknowledgements of one SUBSCRIBE, SSUBSCRIBE or PSUBSCRIBE. They are sent in the order of its names.
final class Acknowledgements {
    enum Kind {
        case channel
        case shard
        case pattern
    }

    enum State {
        /// The broker has not answered yet.
        case asked
        case ready
        case failed(String)
    }

    /// The most channels of a command that the broker works on at a time. With 30,000 at once, a turn of the loop would
    /// take so long that other nodes suspect this one.
    static let window = 512

    let kind: Kind
    let names: [[UInt8]]
    var states: [State]
    /// The index of the first acknowledgement that is not written yet.
    var next = 0
    /// The index of the first name that the broker has not been asked for.
    var nextAsked = 0
    /// The number of the request for the first name. The others follow.
    private let first: UInt64

    init(_ kind: Kind, _ names: [[UInt8]], first: UInt64) {
        self.kind = kind
        self.names = names
        self.first = first
        states = Array(repeating: .ready, count: names.count)
    }

    func request(for index: Int) -> UInt64 { first + UInt64(index) }

    /// Returns the index of the name that the request was for.
    func index(of request: UInt64) -> Int? {
        request >= first && request - first < UInt64(names.count) ? Int(request - first) : nil
    }
}

extension RESPConnection {
    // MARK: Subscribing

    /// Messages are held back until all acknowledgements are written, so that none precedes its channel's
    /// acknowledgement.
    func subscribe(_ arguments: [[UInt8]], _ kind: RESPNode.ChannelKind) {
        let names = Array(arguments.dropFirst())
        if let error = subscribeError(names, kind) { return fail(error) }
        let known = kind == .channel ? channels : shardChannels
        begin(kind == .channel ? .channel : .shard, names) { name, asked in
            known[name] == nil && !asked.contains(name)
        }
    }

    func subscribePatterns(_ arguments: [[UInt8]]) {
        let names = Array(arguments.dropFirst())
        if let error = subscriptionsError(names.count) { return fail(error) }
        for name in names where name.count > settings.channelBytes {
            return fail("ERR pattern too long: at most \(settings.channelBytes) bytes")
        }
        begin(.pattern, names) { name, asked in subscribedPatterns[name] == nil && !asked.contains(name) }
    }

    private func subscribeError(_ names: [[UInt8]], _ kind: RESPNode.ChannelKind) -> String? {
        for name in names {
            if let error = channelError(name, kind) { return error }
        }
        if kind == .shard, listener.face == .cluster, let first = names.first {
            let slot = HashSlot.slot(of: first)
            if names.contains(where: { HashSlot.slot(of: $0) != slot }) {
                return "CROSSSLOT Keys in request don't hash to the same slot"
            }
        }
        return subscriptionsError(names.count)
    }

    private func channelError(_ name: [UInt8], _ kind: RESPNode.ChannelKind) -> String? {
        if name.isEmpty || name.count > settings.channelBytes {
            return "ERR invalid channel: its name has 1 to \(settings.channelBytes) bytes"
        }
        if ChannelName.isReserved(name) { return "ERR invalid channel: the name is reserved" }
        guard kind == .channel else { return nil }
        return settings.channelNames.properName(of: name).map {
            "ERR invalid channel: the room for broadcasts is the channel \(String(decoding: $0, as: UTF8.self))"
        }
    }

    private func isChannel(_ name: UnsafeRawBufferPointer) -> Bool {
        !name.isEmpty && name.count <= settings.channelBytes && !ChannelName.isReserved(name)
    }

    private func subscriptionsError(_ count: Int) -> String? {
        let have = channels.count + shardChannels.count + subscribedPatterns.count
        guard have + count > settings.subscriptions else { return nil }
        return "ERR too many subscriptions: at most \(settings.subscriptions)"
    }

    private func begin(
        _ kind: Acknowledgements.Kind,
        _ names: [[UInt8]],
        _ isNew: ([UInt8], Set<[UInt8]>) -> Bool
    ) {
        let acknowledging = Acknowledgements(kind, names, first: sequence + 1)
        sequence += UInt64(names.count)
        var asked: Set<[UInt8]> = []
        for (index, name) in names.enumerated() where isNew(name, asked) && listener.face != .sentinel {
            asked.insert(name)
            acknowledging.states[index] = .asked
        }
        waiting = .acknowledgements(acknowledging)
        setHolding(true)
        acknowledge()
    }

    /// Asks the broker for the next names. Patterns travel together, however many they are.
    private func ask(_ acknowledging: Acknowledgements) {
        let kind = acknowledging.kind
        let count = acknowledging.names.count
        let end = kind == .pattern ? count : min(count, acknowledging.next + Acknowledgements.window)
        let indices = acknowledging.nextAsked..<end
        acknowledging.nextAsked = end
        for index in indices {
            guard case .asked = acknowledging.states[index] else { continue }
            let name = acknowledging.names[index]
            if kind != .shard { audit(name, isPattern: kind == .pattern) }
            let token = RequestToken(session: session, command: acknowledging.request(for: index))
            switch kind {
            case .channel:
                shard.broker.subscribe(
                    token,
                    room: shard.room(.channel, name),
                    options: SubscribeOptions(isCounted: true)
                )
            case .shard:
                shard.broker.subscribe(
                    token,
                    room: shard.room(.shard, name),
                    options: SubscribeOptions(isCounted: true)
                )
            case .pattern:
                guard !shard.broker.subscribePattern(token, pattern: Glob(name)) else { break }
                acknowledging.states[index] = .failed(
                    "ERR too many different patterns on this node: raise resp.max_patterns, which is 1000 by default"
                )
                shard.metrics.patternsRefused &+= 1
            }
        }
        shard.calledBroker()
    }

    func subscribed(_ number: UInt64, _ room: RoomName, _ result: Result<Hubs.SubscribeResult, RequestError>) {
        guard case .acknowledgements(let acknowledging) = waiting, acknowledging.kind != .pattern,
            let index = acknowledging.index(of: number)
        else { return }
        switch result {
        case .success, .failure(.alreadySubscribed): acknowledging.states[index] = .ready
        case .failure(let error):
            // If the subscription took effect after all, nobody would know of it.
            _ = shard.broker.unsubscribe(session, room: room)
            acknowledging.states[index] = .failed(RESPConnection.text(of: error))
        }
        acknowledge()
    }

    func patternSubscribed(_ number: UInt64, _ pattern: Glob) {
        guard case .acknowledgements(let acknowledging) = waiting, acknowledging.kind == .pattern,
            let index = acknowledging.index(of: number)
        else { return }
        acknowledging.states[index] = .ready
        // Messages arrive from here on. They are held back.
        shard.patterns.add(pattern, session.slot)
        remember(.pattern, pattern.pattern)
        acknowledge()
    }

    /// Writes the next acknowledgements, up to the first that is not ready.
    private func acknowledge() {
        guard case .acknowledgements(let acknowledging) = waiting else { return }
        while acknowledging.next < acknowledging.names.count {
            if acknowledging.next == acknowledging.nextAsked { ask(acknowledging) }
            let name = acknowledging.names[acknowledging.next]
            switch acknowledging.states[acknowledging.next] {
            case .asked: return
            case .failed(let text): reply.error(text)
            case .ready:
                remember(acknowledging.kind, name)
                switch acknowledging.kind {
                case .channel: writeAcknowledgement("subscribe", name, channels.count + subscribedPatterns.count)
                case .shard: writeAcknowledgement("ssubscribe", name, shardChannels.count)
                case .pattern: writeAcknowledgement("psubscribe", name, channels.count + subscribedPatterns.count)
                }
            }
            acknowledging.next += 1
        }
        completePushes()
    }

    /// Acknowledgements are pushes, which CLIENT REPLY does not suppress.
    private func completePushes() {
        if mixedTransaction == nil {
            emit(reply.bytes)
            reply.bytes.removeAll(keepingCapacity: true)
        }
        completeCommand()
    }

    private func audit(_ name: [UInt8], isPublish: Bool = false, isPattern: Bool = false) {
        guard let audit = shard.node.actions.auditChannel else { return }
        audit(
            RESPActions.ChannelUse(
                isPublish: isPublish,
                name: name,
                isPattern: isPattern,
                user: user.name,
                address: address
            )
        )
    }

    private func writeAcknowledgement(_ word: String, _ name: [UInt8]?, _ count: Int) {
        reply.push(3)
        reply.bulk(word)
        if let name { reply.bulk(name) } else { reply.null() }
        reply.integer(count)
    }

    private func remember(_ kind: Acknowledgements.Kind, _ name: [UInt8]) {
        let wasSubscriber = isSubscriber
        subscriptionCount += 1
        switch kind {
        case .channel:
            guard channels[name] == nil else { return }
            channels[name] = subscriptionCount
            if listener.face != .sentinel { shard.node.subscribed(.channel, name) }
        case .shard:
            guard shardChannels[name] == nil else { return }
            shardChannels[name] = subscriptionCount
            if listener.face != .sentinel { shard.node.subscribed(.shard, name) }
        case .pattern:
            guard subscribedPatterns[name] == nil else { return }
            subscribedPatterns[name] = subscriptionCount
            if listener.face != .sentinel { shard.node.subscribedPattern(name) }
        }
        if !wasSubscriber { shard.metrics.subscribers += 1 }
    }

    // MARK: Unsubscribing

    func unsubscribe(_ arguments: [[UInt8]], _ kind: RESPNode.ChannelKind) {
        func acknowledge(_ name: [UInt8]?) {
            let count = kind == .channel ? channels.count + subscribedPatterns.count : shardChannels.count
            writeAcknowledgement(kind == .channel ? "unsubscribe" : "sunsubscribe", name, count)
        }
        let names = arguments.count > 1 ? arguments.dropFirst() : inOrder(kind)[...]
        if names.isEmpty { acknowledge(nil) }
        leave(kind, names, each: acknowledge, then: completePushes)
    }

    func unsubscribePatterns(_ arguments: [[UInt8]]) {
        let names = arguments.count > 1 ? arguments.dropFirst() : inOrder(subscribedPatterns)[...]
        if names.isEmpty { writeAcknowledgement("punsubscribe", nil, channels.count) }
        for name in names {
            forgetPattern(name)
            writeAcknowledgement("punsubscribe", name, channels.count + subscribedPatterns.count)
        }
        completePushes()
    }

    /// For RESET.
    func unsubscribeAll(then done: @escaping () -> Void) {
        forgetPatterns()
        leave(.channel, inOrder(.channel)[...]) { self.leave(.shard, self.inOrder(.shard)[...], then: done) }
    }

    /// Leaves as many channels at each tick as a subscription asks for at a time, and for the same reason.
    private func leave(
        _ kind: RESPNode.ChannelKind,
        _ names: ArraySlice<[UInt8]>,
        each left: @escaping ([UInt8]?) -> Void = { _ in },
        then done: @escaping () -> Void
    ) {
        for name in names.prefix(Acknowledgements.window) {
            forget(kind, name)
            left(name)
        }
        let rest = names.dropFirst(Acknowledgements.window)
        guard !rest.isEmpty else { return done() }
        waiting = .tick { self.leave(kind, rest, each: left, then: done) }
        shard.awaitTick(self)
    }

    private func forget(_ kind: RESPNode.ChannelKind, _ name: [UInt8]) {
        let known = kind == .channel ? channels.removeValue(forKey: name) : shardChannels.removeValue(forKey: name)
        guard known != nil else { return }
        if !isSubscriber { shard.metrics.subscribers -= 1 }
        guard listener.face != .sentinel else { return }
        shard.node.unsubscribed(kind, name)
        _ = shard.broker.unsubscribe(session, room: shard.room(kind, name))
        shard.calledBroker()
    }

    private func forgetPattern(_ name: [UInt8]) {
        guard subscribedPatterns.removeValue(forKey: name) != nil else { return }
        if !isSubscriber { shard.metrics.subscribers -= 1 }
        guard listener.face != .sentinel else { return }
        shard.node.unsubscribedPattern(name)
        shard.patterns.remove(Glob(name), session.slot)
        shard.broker.unsubscribePattern(Glob(name))
        shard.calledBroker()
    }

    private func inOrder(_ subscriptions: [[UInt8]: UInt64]) -> [[UInt8]] {
        subscriptions.sorted { $0.value < $1.value }.map(\.key)
    }

    private func inOrder(_ kind: RESPNode.ChannelKind) -> [[UInt8]] {
        inOrder(kind == .channel ? channels : shardChannels)
    }

    /// Called when the connection ends. The hub takes a closed session out of its rooms, little by little.
    func forgetSubscriptions() {
        forgetPatterns()
        guard isSubscriber else { return }
        if listener.face != .sentinel {
            for name in channels.keys { shard.node.unsubscribed(.channel, name) }
            for name in shardChannels.keys { shard.node.unsubscribed(.shard, name) }
        }
        (channels, shardChannels) = ([:], [:])
        shard.metrics.subscribers -= 1
    }

    private func forgetPatterns() {
        for name in inOrder(subscribedPatterns) { forgetPattern(name) }
        // The broker counts a pattern as soon as it is asked for it, even if it has not confirmed it yet.
        if case .acknowledgements(let acknowledging) = waiting, acknowledging.kind == .pattern {
            for (index, name) in acknowledging.names.enumerated() {
                if case .asked = acknowledging.states[index] { shard.broker.unsubscribePattern(Glob(name)) }
            }
        }
    }

    /// Subscribes again after the broker has ended a subscription. If the room's history has started anew, messages in
    /// between are lost, as when a client reconnects to Redis.
    func resubscribe(_ room: RoomName) {
        let channel = shard.channel(room)
        let known = channel.kind == .shard ? shardChannels : channels
        guard known[channel.name] != nil else { return }
        shard.broker.subscribe(
            RequestToken(session: session, command: 0),
            room: room,
            options: SubscribeOptions(isCounted: true)
        )
        shard.calledBroker()
    }

    // MARK: Publishing

    /// In a transaction, PUBLISH and SPUBLISH run one at a time, because their replies have fixed places.
    func publish(_ arguments: [[UInt8]]) { publishInTransaction(.channel, arguments) }
    func publishSharded(_ arguments: [[UInt8]]) { publishInTransaction(.shard, arguments) }

    private func publishInTransaction(_ kind: RESPNode.ChannelKind, _ arguments: [[UInt8]]) {
        let answer = arguments[1].withUnsafeBytes { name in
            arguments[2].withUnsafeBytes { payload in offer(kind, name, payload) }
        }
        guard let answer else { return expectAnswer(commandInHand, bytes: arguments[2].count) }
        write(answer)
    }

    /// Takes a PUBLISH or SPUBLISH outside of a transaction. Several may be in flight. The payload is read directly
    /// from the input. Returns false if the command must wait.
    func takePublish(_ row: Int, _ base: UnsafeRawBufferPointer, _ ranges: [Range<Int>]) -> Bool {
        guard isPublishing ? mayAddPublish : settle() else { return false }
        lastCommand = row
        lastSubcommand = ""
        count(row)
        if shard.isMonitored { feedMonitors(row, arguments(base, ranges)) }
        let kind: RESPNode.ChannelKind = table.rows[row].traits.contains(.sharded) ? .shard : .channel
        let (name, payload) = (base[ranges[1]], base[ranges[2]])
        let answer = offer(kind, UnsafeRawBufferPointer(rebasing: name), UnsafeRawBufferPointer(rebasing: payload))
        if answer == nil || isPublishing {
            // For SLOWLOG.
            let shown = RESPConnection.shortened(ranges.map { base[$0] })
            let command = CommandInHand(row: row, started: shard.now, arguments: shown)
            expectAnswer(command, bytes: payload.count, answer)
        } else if let answer {
            write(answer)
            finishPublish(CommandInHand(row: row, started: shard.now))
        }
        return true
    }

    private var isPublishing: Bool { if case .publishes = waiting { true } else { false } }

    /// If the publisher is also a subscriber, its messages are held back until all its publishes are answered. The
    /// limit makes sure that this happens.
    private var mayAddPublish: Bool {
        let limit = shard.settings.publishesUnderWay
        waitsForAll = isHolding && publishes.taken >= limit
        return !waitsForAll && publishes.count < limit && hasRoom(for: publishes)
    }

    /// Hands a message to the broker. Returns nil if `published` will get the answer.
    private func offer(
        _ kind: RESPNode.ChannelKind,
        _ name: UnsafeRawBufferPointer,
        _ payload: UnsafeRawBufferPointer
    ) -> Result<Int, RequestError>? {
        if listener.face == .sentinel { return .success(0) }
        guard isChannel(name) else { return .failure(.notStored) }
        let name = [UInt8](name)
        if let limit = settings.messageLimits.exceeded(by: payload.count, in: shard.room(kind, name)) {
            return .failure(.messageTooLarge(limit: limit))
        }
        if kind == .channel { audit(name, isPublish: true) }
        let body = MessageBody.encoded(payload: payload, isJSON: PayloadForm.isJSON(payload))
        shard.metrics.publishes &+= 1
        shard.calledBroker()
        return shard.broker.publishCounted(
            RequestToken(session: session, command: sequence + 1),
            room: shard.room(kind, name),
            body: body[...]
        ).map { .success($0) }
    }

    /// Adds the publish that was just offered to those in flight, because it or an earlier one has no answer yet.
    private func expectAnswer(_ command: CommandInHand, bytes: Int, _ answer: Result<Int, RequestError>? = nil) {
        sequence += 1
        let cost = bytes + RESPConnection.publishOverhead
        publishes.add(command, number: sequence, bytes: cost, answer: answer)
        shard.bytesUnderWay += cost
        waiting = .publishes
        // In RESP3, a client gets its own message after the reply to its publish.
        if isSubscriber { setHolding(true) }
    }

    /// Added to the size of each payload, so that the number of small publishes is bounded as well.
    private static let publishOverhead = 512

    private func write(_ answer: Result<Int, RequestError>) {
        switch answer {
        case .success(let count): reply.integer(count)
        case .failure(.notStored):
            reply.error("ERR invalid channel: its name has 1 to \(settings.channelBytes) bytes and is not reserved")
        case .failure(let error): reply.error(RESPConnection.text(of: error))
        }
    }

    func published(_ number: UInt64, _ result: Result<Int, RequestError>) {
        guard publishes.answer(number, result) else { return }
        while let (command, answer, bytes) = publishes.next() {
            shard.bytesUnderWay -= bytes
            // Delivery is at most once: a publish that may have been made is not repeated.
            if case .failure(let error) = answer, !error.isDefinite { return closeUnknown() }
            write(answer)
            if mixedTransaction != nil {
                commandInHand = command
                return completeCommand()
            }
            finishPublish(command)
        }
        if publishes.isEmpty {
            waiting = .nothing
            setHolding(false)
        }
        proceed()
    }

    private func finishPublish(_ command: CommandInHand) {
        let isFailed = reply.bytes.first == UInt8(ascii: "-")
        let microseconds = (shard.now - command.started).nanoseconds / 1000
        shard.metrics.commands[command.row].called(microseconds: microseconds, failed: isFailed)
        if isFailed { countError(reply.bytes) }
        noteSlow(microseconds, command.arguments)
        flushReply()
    }

    static func text(of error: RequestError) -> String {
        switch error {
        case .tooManySubscriptions: "ERR too many subscriptions"
        case .busy: "LOADING too much is in flight, nothing was done"
        case .noQuorum: "LOADING the channel has no owner that a quorum follows, nothing was done"
        case .keyed: "ERR the channel is a keyed room, which takes no PUBLISH"
        case .noRoom: RESPConnection.noRoom
        case .messageTooLarge(let limit): ChannelLimits.refusal(limit: limit)
        case .refused(.limitReached):
            "ERR the channel is new and its partition has limits.rooms_per_partition rooms in use, nothing was done"
        default: "ERR the request failed"
        }
    }

    // MARK: PUBSUB

    func pubsub(_ arguments: [[UInt8]]) {
        let isPerNode = listener.face != .standalone
        switch String(decoding: arguments[1], as: UTF8.self).lowercased() {
        case "channels":
            let pattern = arguments.count > 2 ? Glob(arguments[2]) : nil
            if isPerNode { return write(names: shard.node.names(.channel, matching: pattern)) }
            ask(.names(pattern))
        case "shardchannels":
            let pattern = arguments.count > 2 ? arguments[2] : [UInt8(ascii: "*")]
            if isPerNode { return write(names: shard.node.names(.shard, matching: Glob(pattern))) }
            ask(.names(Glob(ChannelName.shardPrefix + pattern))) { answer in
                guard case .names(let rooms) = answer else { return }
                self.write(names: rooms.map { Array($0.bytes.dropFirst(ChannelName.shardPrefix.count)) })
            }
        case "numsub": counts(.channel, Array(arguments.dropFirst(2)), isPerNode)
        case "shardnumsub": counts(.shard, Array(arguments.dropFirst(2)), isPerNode)
        case "numpat":
            if isPerNode { return reply.integer(shard.node.subscriptionCounts.patterns) }
            ask(.patterns)
        default:
            help(
                "PUBSUB",
                [
                    "CHANNELS [<pattern>]",
                    "    Return the currently active channels matching a <pattern> (default: '*').",
                    "NUMPAT", "    Return number of subscriptions to patterns.", "NUMSUB [<channel> ...]",
                    "    Return the number of subscribers for the specified channels, excluding",
                    "    pattern subscriptions(default: no channels).", "SHARDCHANNELS [<pattern>]",
                    "    Return the currently active shard level channels matching a <pattern> (default: '*').",
                    "SHARDNUMSUB [<shardchannel> ...]",
                    "    Return the number of subscribers for the specified shard level channel(s)",
                ]
            )
        }
    }

    private func write(names: [[UInt8]]) {
        reply.array(names.count)
        for name in names { reply.bulk(name) }
    }

    /// Counts the subscribers in the cluster on the standalone face, and those of this node on the others. There,
    /// Socket.IO's adapter adds up the counts of all masters.
    private func counts(_ kind: RESPNode.ChannelKind, _ names: [[UInt8]], _ isPerNode: Bool) {
        if isPerNode || names.isEmpty {
            reply.array(names.count * 2)
            for name in names {
                reply.bulk(name)
                reply.integer(shard.node.count(kind, name))
            }
            return
        }
        ask(.counts(names.map { shard.room(kind, $0) })) { answer in
            guard case .counts(let counts) = answer, counts.count == names.count else { return }
            self.reply.array(names.count * 2)
            for (name, count) in zip(names, counts) {
                self.reply.bulk(name)
                self.reply.integer(count)
            }
        }
    }

    private func ask(_ query: ChannelQuery, _ done: ((ChannelReply) -> Void)? = nil) {
        sequence += 1
        waiting = .channels { result in
            switch result {
            case .success(let answer):
                if let done {
                    done(answer)
                } else {
                    self.write(answer)
                }
                if self.reply.bytes.isEmpty { self.fail("ERR no answer") }
            case .failure(let error): self.fail(RESPConnection.text(of: error))
            }
            self.completeCommand()
        }
        shard.broker.channels(RequestToken(session: session, command: sequence), query: query)
        shard.calledBroker()
    }

    private func write(_ answer: ChannelReply) {
        switch answer {
        case .names(let rooms):
            let names = rooms.filter { !ChannelName.isReserved($0.bytes) }
            reply.array(names.count)
            for name in names { reply.bulk(settings.channelNames.channel(of: name)) }
        case .patterns(let globs): reply.integer(globs.count)
        case .counts, .scheduled, .table: break
        }
    }

    func channelsAnswered(_ number: UInt64, _ result: Result<ChannelReply, RequestError>) {
        guard case .channels(let done) = waiting, number == sequence else { return }
        done(result)
    }

    // MARK: The Sentinel face

    /// Delivers an event of the Sentinel face, without the broker.
    func deliverLocally(channel: [UInt8], payload: [UInt8]) {
        if channels[channel] != nil {
            let entry = RESPEdge.Channel(room: RoomName(channel), name: channel, kind: .channel)
            emit(EncodedMessage(channel: entry, payload: payload[...]).bytes(isRESP3: version >= 3))
        }
        for (pattern, _) in subscribedPatterns.sorted(by: { $0.value < $1.value }) where Glob(pattern).matches(channel)
        {
            let message = EncodedMessage(pattern: pattern, name: channel[...], payload: payload[...])
            emit(message.bytes(isRESP3: version >= 3))
        }
    }
}
