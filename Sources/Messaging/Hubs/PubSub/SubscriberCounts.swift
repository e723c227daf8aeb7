import PeerProtocol
import Primitives
import Rooms

/// Subscriber counts and patterns for Redis clients. The rooms' owners keep the totals.
extension Hub {
    // MARK: Counts

    /// Makes the owner count a subscription before the subscription begins.
    func count(_ room: HubRoomID, for request: RequestToken, _ options: SubscribeOptions) {
        let token = nextToken()
        counting[token] = (request, table[room].name, options)
        tell(room, token: token)
    }

    /// Reports the number of the room's subscribers here, if it has changed or a request waits for the answer.
    private func tell(_ room: HubRoomID, token: UInt64) {
        let state = table[room]
        let delta = Int32(clamping: state.subscribers) - state.told
        guard delta != 0 || token != 0 else { return }
        table[room].told += delta
        ask(
            .subscriberCount(hub: settings.shard, state.partition, state.name, delta: delta, token: token),
            state.partition
        )
    }

    /// Reports changed counts that no request waits for. Called on every tick.
    func tellCounts() {
        guard !untold.isEmpty else { return }
        let rooms = untold
        untold.removeAll(keepingCapacity: true)
        for room in rooms {
            table[room].isUntold = false
            if table[room].subscribers > 0 { tell(room, token: 0) }
        }
    }

    func noteUntold(_ room: HubRoomID) {
        guard !table[room].isUntold else { return }
        table[room].isUntold = true
        untold.append(room)
    }

    func counted(_ token: UInt64) {
        guard var begun = counting.removeValue(forKey: token) else {
            for (token, pattern) in patterns.confirm(token) { directives.append(.patternSubscribed(token, pattern)) }
            return
        }
        begun.options.isCounted = false
        if let room = table.room(named: begun.room) { begin(begun.token, room, begun.options) }
    }

    // MARK: Patterns

    /// Subscribes to a pattern. The answer `.patternSubscribed` comes once every reachable owner sends the matching
    /// messages to this hub. Returns false if the hub has reached its limit of different patterns, since each message
    /// is matched against all of them.
    package func subscribePattern(_ token: RequestToken, pattern: Glob) -> Bool {
        patterns.subscribe((token, pattern), limit: settings.maxPatterns)
    }

    /// Removes one subscription to the pattern.
    package func unsubscribePattern(_ pattern: Glob) { patterns.unsubscribe(pattern) }

    /// Sends the changed patterns to every owner. This happens at most once per turn, however many changes there were.
    package func tellPatterns() {
        guard patterns.isUntold else { return }
        let token = nextToken()
        let partitions = settings.map.partitions
        let counts = patterns.tell(token, partitions: partitions, deadline: now + settings.requestTimeout)
        for number in 0..<partitions {
            let partition = PartitionID(UInt32(number))
            ask(.patterns(hub: settings.shard, partition, counts, token: token), partition)
        }
    }

    // MARK: Queries

    /// Answered by `.channels`.
    package func channels(_ token: RequestToken, query: ChannelQuery) {
        let gathering = ChannelGathering(token, query, settings.map)
        if let answer = gathering.answer { return directives.append(.channels(token, .success(answer))) }
        let number = nextToken()
        channelQueries[number] = gathering
        for (partition, part) in gathering.parts {
            ask(.channelQuery(hub: settings.shard, token: number, partition, part), partition)
        }
    }

    func gather(_ number: UInt64, _ partition: PartitionID, _ result: Result<ChannelReply, RequestError>) {
        guard let token = channelQueries[number]?.token else { return }
        switch result {
        case .success(let reply):
            channelQueries[number]?.take(reply, of: partition)
            guard let answer = channelQueries[number]?.answer else { return }
            directives.append(.channels(token, .success(answer)))
        case .failure(let error): directives.append(.channels(token, .failure(error)))
        }
        channelQueries[number] = nil
    }
}
