import Primitives
import Rooms

/// Answers clients' requests for the history of a room. Owners only read their logs forwards, so a query in reverse
/// order first looks up the head of the room, and then reads the range that ends there.
final class HistoryQueries {
    private enum Step {
        case forwards(RoomRequest.Fetch)
        /// Reads on in the room's current epoch, which continues the client's.
        case continuing(epoch: UInt64)
        /// Looks up the head of the room for a query in reverse order.
        case head(limit: Int, before: UInt64?)
        /// Reads the messages just before `end`.
        case backwards(end: UInt64)
    }

    private let context: HubContext
    private let router: RequestRouter
    private var inFlight: [UInt64: (token: RequestToken, step: Step)] = [:]

    init(context: HubContext, router: RequestRouter) {
        self.context = context
        self.router = router
    }

    func start(
        _ token: RequestToken,
        room: RoomName,
        since: Position?,
        limit: Int,
        reverse: Bool,
        isFolded: Bool = false,
        for consumer: [UInt8] = []
    ) {
        guard context.policy(for: room).deliveryClass.isLogged else {
            return context.emit(.history(token, room, .failure(.notStored)))
        }
        let limit = min(max(limit, 0), context.settings.historyLimit)
        let partition = context.partition(of: room)
        var request = RoomRequest.Fetch(partition: partition, room: room.compacted(), linearizable: true)
        request.consumer = consumer
        if limit > 0, !reverse {
            request.from = (since?.boundedOffset ?? 0) + 1
            request.epoch = since?.epoch ?? 0
            request.limit = UInt32(limit)
        }
        if isFolded, limit > 0 {
            request.foldOrder = reverse ? .reversed : .offsets
            if reverse { (request.from, request.limit) = (since?.offset ?? .max, UInt32(limit)) }
            return send(request, for: token, step: .forwards(request))
        }
        let step = limit > 0 && reverse ? Step.head(limit: limit, before: since?.offset) : .forwards(request)
        send(request, for: token, step: step)
    }

    /// Ignores a reply that is not for one of these queries.
    func receive(_ result: Result<FetchReply, RequestError>, of room: RoomName, number: UInt64) {
        guard let (token, step) = inFlight.removeValue(forKey: number) else { return }
        switch result {
        case .success(let reply): proceed(token, room: room, after: step, with: reply)
        case .failure(let error): context.emit(.history(token, room, .failure(error)))
        }
    }

    private func proceed(_ token: RequestToken, room: RoomName, after step: Step, with reply: FetchReply) {
        func read(from: UInt64, before end: UInt64) {
            let request = RoomRequest.Fetch(
                partition: reply.partition,
                room: room,
                epoch: reply.head.epoch,
                from: from,
                limit: UInt32(end - from)
            )
            send(request, for: token, step: .backwards(end: end))
        }
        var publications = reply.publications
        var continuesFormerEpoch = false
        let mayBePlainChannel = router.mayBePlainChannel(room)
        switch step {
        case .forwards(var request):
            guard request.epoch != 0, request.epoch != reply.head.epoch else { break }
            let (epoch, seen) = (request.epoch, request.from - 1)
            // One epoch's start is as good as another's, unless messages may have passed without being stored.
            let isAtStart = seen == 0 && !mayBePlainChannel
            if isAtStart || reply.continuedEpochs.contains(where: { $0.epoch == epoch && seen <= $0.offset }) {
                request.epoch = reply.head.epoch
                return send(request, for: token, step: .continuing(epoch: request.epoch))
            }
            // An empty page would say that there is nothing to read, and that nothing was lost.
            let isLost = mayBePlainChannel || reply.continuedEpochs.contains { $0.epoch == epoch }
            if isLost || reply.head.first < reply.head.next {
                return context.emit(.history(token, room, .failure(.badPosition)))
            }
        case .continuing(let epoch):
            // The epoch has changed once more in the meantime.
            guard epoch == reply.head.epoch else { return context.emit(.history(token, room, .failure(.busy))) }
            continuesFormerEpoch = true
        case .head(let limit, let before):
            let end = min(before ?? reply.head.next, reply.head.next)
            let from = max(reply.head.first, end > UInt64(limit) ? end - UInt64(limit) : 1)
            if from < end { return read(from: from, before: end) }
        case .backwards(let end):
            // If messages before `end` have expired, the reply contains later ones instead.
            publications.removeAll { $0.offset >= end }
            if let last = publications.last, last.offset + 1 < end {
                // The reply was truncated at its size limit, and it starts with the oldest messages. For example, it
                // may contain only the first 18 of 200 large messages. Then the last 18 are read instead.
                return read(from: end - UInt64(publications.count), before: end)
            }
            publications.reverse()
        }
        var history = HistoryResult(epoch: reply.head.epoch, offset: reply.head.next - 1, publications: publications)
        history.cursor = reply.cursor ?? 0
        history.erasures = reply.erasures
        history.first = reply.head.first
        history.stream = reply.stream
        history.continuesFormerEpoch = continuesFormerEpoch
        history.mayBePlainChannel = mayBePlainChannel
        context.emit(.history(token, room, .success(history)))
    }

    private func send(_ request: RoomRequest.Fetch, for token: RequestToken, step: Step) {
        var request = request
        request.token = context.nextNumber()
        inFlight[request.token] = (token, step)
        router.fetch(request)
    }
}
