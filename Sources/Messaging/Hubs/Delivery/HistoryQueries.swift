import Primitives
import Rooms

/// Answers clients' requests for the history of a room.
///
/// A query in reverse order asks for the head of the room and its `LastMessages`. Redis and older owners only answer
/// with the head, and the query then reads the range that ends there.
final class HistoryQueries {
    private enum Step {
        case forwards(RoomRequest.Fetch)
        /// Reads on in the room's current epoch, which continues the client's.
        case continuing(epoch: UInt64)
        /// Begins a query in reverse order.
        case last(LastMessages)
        /// Reads the messages just before `end`.
        case backwards(end: UInt64)
    }

    private let context: HubContext
    private let router: RequestRouter
    private var inFlight: [QuickKey: (token: RequestToken, step: Step)] = [:]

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
        guard context.stores(room) else {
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
        guard limit > 0, reverse else { return send(request, for: token, step: .forwards(request)) }
        let last = LastMessages(limit: UInt32(limit), before: since?.offset ?? .max)
        request.last = last
        send(request, for: token, step: .last(last))
    }

    /// Returns false if the reply is not for one of these queries.
    func receive(_ result: Result<FetchReply, RequestError>, of room: RoomName, number: UInt64) -> Bool {
        guard !inFlight.isEmpty, let (token, step) = inFlight.removeValue(forKey: QuickKey(number)) else {
            return false
        }
        switch result {
        case .success(let reply): proceed(token, room: room, after: step, with: reply)
        case .failure(let error): context.emit(.history(token, room, .failure(error)))
        }
        return true
    }

    private func proceed(_ token: RequestToken, room: RoomName, after step: Step, with reply: FetchReply) {
        var publications = reply.publications
        var reversedBefore: UInt64?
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
        case .last(let last):
            let offsets = last.offsets(in: reply.head)
            if publications.isEmpty, !offsets.isEmpty { return read(offsets, of: room, after: reply, for: token) }
            reversedBefore = offsets.upperBound
        case .backwards(let end): reversedBefore = end
        }
        if let end = reversedBefore {
            // If messages before `end` have expired, the reply contains later ones instead.
            while let last = publications.last?.offset, last >= end { publications.removeLast() }
            if let last = publications.last?.offset, last + 1 < end {
                // The reply was truncated at its size limit, and it starts with the oldest messages. For example, it
                // may contain only the first 18 of 200 large messages. Then the last 18 are read instead.
                return read((end - UInt64(publications.count))..<end, of: room, after: reply, for: token)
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

    private func read(_ offsets: Range<UInt64>, of room: RoomName, after reply: FetchReply, for token: RequestToken) {
        let request = RoomRequest.Fetch(
            partition: reply.partition,
            room: room,
            epoch: reply.head.epoch,
            from: offsets.lowerBound,
            limit: UInt32(offsets.count)
        )
        send(request, for: token, step: .backwards(end: offsets.upperBound))
    }

    private func send(_ request: consuming RoomRequest.Fetch, for token: RequestToken, step: consuming Step) {
        request.token = context.nextNumber()
        inFlight[QuickKey(request.token)] = (token, step)
        router.fetch(request)
    }
}
