import Primitives
import Rooms

/// Sends each `ChannelQuery` to the owners that it concerns, and merges their replies. The first error fails the query.
final class ChannelQueries {
    private let context: HubContext
    private let router: RequestRouter
    private var inFlight: [UInt64: ChannelGathering] = [:]

    init(context: HubContext, router: RequestRouter) {
        self.context = context
        self.router = router
    }

    func start(_ query: ChannelQuery, for token: RequestToken) {
        let gathering = ChannelGathering(token, query, context.settings.map)
        if let answer = gathering.answer { return context.emit(.channels(token, .success(answer))) }
        let number = context.nextNumber()
        inFlight[number] = gathering
        for (partition, part) in gathering.parts {
            router.send(.channelQuery(hub: context.settings.shard, token: number, partition, part), to: partition)
        }
    }

    func receive(_ result: Result<ChannelReply, RequestError>, from partition: PartitionID, number: UInt64) {
        guard let place = inFlight.index(forKey: number) else { return }
        switch result {
        case .success(let reply):
            guard inFlight.values[place].merge(reply, from: partition), let gathering = inFlight[number],
                let answer = gathering.answer
            else { return }
            context.emit(.channels(gathering.token, .success(answer)))
        case .failure(let error): context.emit(.channels(inFlight.values[place].token, .failure(error)))
        }
        inFlight[number] = nil
    }
}
