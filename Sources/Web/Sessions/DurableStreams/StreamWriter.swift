import Access
import ClientProtocol
import HTTP
import Hubs
import Primitives
import Rooms
import Tracing

/// Carries out one write to a stream. Its messages pass the `RoomGate` together, and are stored together.
final class StreamWriter {
    /// A larger batch is checked over several ticks, so that other clients are served in between.
    private static let messagesPerStep = 1024
    /// Only the first so many messages get `TraceTags`, which may be far larger than they are.
    private static let tracedMax = 64

    private let request: HTTPRequest
    private let room: RoomName
    private let caller: HookCaller
    private var command: StreamCommand
    private var unchecked: ArraySlice<ArraySlice<UInt8>>
    private var access: AccessRequest
    private var hook: HookEndpoint?
    /// The idempotency keys that the publish hook has given, by the index of their message.
    private var keys: [Int: ArraySlice<UInt8>] = [:]
    private var bytes = 0
    /// What `TraceTags` add to the current message, which does not count against the limit.
    private var traceBytes = 0

    init(_ request: HTTPRequest, _ write: StreamWriteRequest, to room: RoomName, by caller: HookCaller) {
        self.request = request
        self.room = room
        self.caller = caller
        command = write.command
        command.author = request.edge.policy.knownAuthor(caller.identity)
        unchecked = write.payloads[...]
        let largest = write.payloads.lazy.map { $0.count }.max() ?? 0
        access = AccessRequest(
            caller.identity,
            .publish(count: write.payloads.count, largest: largest, isKeyed: false),
            in: room
        )
        access.isAuditedLater = true
    }

    private var edge: ClientEdge { request.edge }
    private var attribution: Attribution { Attribution(identity: caller.identity, edge: edge) }

    func start() {
        let limit = edge.configuration.maxSize
        if !caller.identity.isBackend, unchecked.contains(where: { $0.count > limit }) {
            edge.policy.deny(.publish, room, to: caller.identity, because: .messageSize)
            return StreamFailure(.messageTooLarge(limit: limit)).send(to: request)
        }
        do throws(RoomRefusal) {
            if edge.configuration.protectsStreams, affectsOtherWriters {
                try edge.gate.screen(AccessRequest(caller.identity, .manage, in: room))
            }
            hook = try edge.gate.screen(&access, &request.allowance)
        } catch {
            return StreamFailure(error).send(to: request)
        }
        edge.metrics.messagesReceived += UInt64(unchecked.count)
        checkMessages()
    }

    /// Whether the write can make the plain JSON appends of others fail, or their messages disappear.
    private var affectsOtherWriters: Bool {
        command.closes || !command.writerSequence.isEmpty || command.action == .delete
            || command.action == .create && command.options != StreamOptions()
    }

    private func fail(_ status: HTTPStatus, _ reason: String, _ headers: HTTPHeaders = []) {
        StreamFailure(status, reason, headers: headers).send(to: request)
    }

    // MARK: Permissions and hooks

    private func checkMessages() { if checkSomeMessages() { edge.streams.postpone(self) } }

    /// Returns true if it has to be called again. Otherwise the write is under way, refused, or waiting for a backend.
    func checkSomeMessages() -> Bool {
        guard request.isOpen else { return false }
        for _ in 0..<StreamWriter.messagesPerStep {
            guard let payload = unchecked.popFirst() else {
                store()
                return false
            }
            var publish = PublishRequest(channel: room.bytes, json: payload)
            publish.isBinary = !command.options.isJSON
            do throws(RoomRefusal) {
                try edge.gate.refuseImitation(of: publish, by: caller.identity)
            } catch {
                StreamFailure(error).send(to: request)
                return false
            }
            attribution.correct(&publish, client: caller.client)
            traceBytes = 0
            if command.messages.count < StreamWriter.tracedMax, let tags = request.traceTags {
                publish.tags = tags.added(to: publish, edge.configuration)
                // The length of the tags takes up to two bytes.
                traceBytes = publish.tags.isEmpty ? 0 : publish.tags.count + 2
            }
            if let hook {
                request.awaitsHook = true
                edge.gate.review(publish, of: access, at: hook, for: caller, reviewed)
                return false
            }
            guard append(publish) else { return false }
        }
        return true
    }

    private func reviewed(_ result: Result<RoomGate.Reviewed, RoomRefusal>) {
        request.awaitsHook = false
        switch result {
        case .failure(let refusal): StreamFailure(refusal).send(to: request)
        case .success(let reviewed):
            access = reviewed.request
            if append(reviewed.message) { checkMessages() }
        }
    }

    /// Returns false after refusing the request.
    private func append(_ publish: PublishRequest) -> Bool {
        let sender = attribution.sender(
            of: publish,
            client: caller.client,
            roomInfo: caller.identity.details[room]?.info ?? []
        )
        let body = publish.encodedBody(from: sender)
        // Each message has a copy of the sender, so a small request can expand to many megabytes.
        bytes += body.count - traceBytes
        guard bytes <= 2 * edge.configuration.httpBody else {
            fail(.contentTooLarge, "too large with the sender of each message: send fewer per request")
            return false
        }
        if !publish.idempotencyKey.isEmpty { keys[command.messages.count] = publish.idempotencyKey }
        command.messages.append(body)
        return true
    }

    // MARK: Storing

    /// Returns nil after refusing the request if the shard has no capacity.
    private func token(then done: @escaping (StreamFeed.WriteResult) -> Void) -> RequestToken? {
        let token = edge.streams.open(room)?.token(then: done)
        if token == nil { StreamFailure(.busy).send(to: request) }
        return token
    }

    private func store() {
        let pass: RoomPass
        do { pass = try edge.gate.admit(access) } catch { return StreamFailure(error).send(to: request) }
        // A refusal would no longer be the truth.
        request.client = nil
        if !keys.isEmpty { command.keys = command.messages.indices.map { keys[$0] ?? [] } }
        guard let token = token(then: { [self] in stored($0, pass) }) else { return }
        edge.diagnostics.publishes?.expect(token, from: caller.identity, via: StreamEndpoint.transport)
        edge.rooms.perform(token, pass) { [command] in .stream($0, command) }
    }

    private func stored(_ result: StreamFeed.WriteResult, _ pass: RoomPass) {
        switch result {
        case .success(.stream(let receipt)):
            switch receipt.verdict {
            case .applied, .unchanged: edge.gate.audit(access)
            case .forbidden: edge.gate.record(.backendOnly, of: access)
            default: edge.gate.audit(access, conflict: "\(receipt.verdict)")
            }
            respond(receipt)
        case .success(let other):
            edge.gate.audit(access, conflict: "conflict")
            StreamFailure(.refused(other)).send(to: request)
        case .failure(.operationsUnsupported): storeWithoutState(pass)
        case .failure(let error):
            // The write may have been stored.
            edge.gate.audit(access)
            StreamFailure(error).send(to: request)
        }
    }

    private func respond(_ receipt: StreamReceipt) {
        let tail = receipt.tail.offset == 0 ? StreamOffset.start : receipt.tail
        var headers = [StreamProtocol.nextOffset(tail)]
        if receipt.isClosed { headers.append(StreamProtocol.closed) }
        var number: String { String(receipt.producerNumber) }
        switch receipt.verdict {
        case .applied, .unchanged:
            if let producer = command.producer {
                headers += [("Producer-Epoch", String(producer.epoch)), ("Producer-Seq", number)]
            }
            succeed(isNew: receipt.verdict == .applied, headers)
        case .notFound where !command.options.isJSON:
            fail(.notFound, "no such stream: send Content-Type: application/json, or create it with PUT")
        case .notFound: StreamFailure.notFound.send(to: request)
        case .mismatch where command.action == .create:
            fail(.conflict, "the stream exists with another content type, lifetime or closed state")
        case .mismatch: fail(.conflict, "content type mismatch: HEAD shows the stream's Content-Type")
        case .closed: fail(.conflict, "the stream is closed", headers)
        case .staleWriterSequence: fail(.conflict, "sequence conflict: Stream-Seq must sort after the last one")
        case .fenced: fail(.forbidden, "producer fenced: its epoch is now \(number)", [("Producer-Epoch", number)])
        case .sequenceGap:
            let received = String(command.producer?.sequence ?? 0)
            headers = [("Producer-Expected-Seq", number), ("Producer-Received-Seq", received)]
            fail(.conflict, "producer sequence gap: expected \(number)", headers)
        case .generationWithoutStart: fail(.badRequest, "a new Producer-Epoch must start with Producer-Seq: 0")
        case .forbidden:
            fail(
                .forbidden,
                "permission denied: others have created or written to the room, so this needs auth.api_key"
            )
        }
    }

    private func succeed(isNew: Bool, _ own: HTTPHeaders) {
        var headers = StreamProtocol.headers(for: request) + own
        guard command.action == .create else {
            let isProduced = isNew && command.producer != nil && !command.messages.isEmpty
            return request.respond(isProduced ? .ok : .noContent, headers: headers)
        }
        headers.append(("Content-Type", command.options.contentType))
        if isNew {
            headers.append(("Location", request.baseURL + String(decoding: request.head.rawPath, as: UTF8.self)))
        }
        request.respond(isNew ? .created : .ok, headers: headers)
    }

    // MARK: Rooms without stream state

    /// In Redis mode, every stored room is an open JSON stream.
    private func storeWithoutState(_ pass: RoomPass) {
        let isPlain =
            command.options == StreamOptions() && !command.closes && command.producer == nil
            && command.writerSequence.isEmpty
        switch command.action {
        case .append where isPlain, .appendOrCreate where isPlain:
            edge.gate.audit(access)
            publish(command.messages[...], pass)
        case .create where isPlain && command.messages.isEmpty:
            edge.gate.audit(access)
            let metadata = RoomPass(exempt: .followUp, room)
            StreamReader(request, StreamQuery(), metadata, by: caller, grant: nil, isPublic: false).start()
        default:
            let reason =
                "only JSON appends without producer headers, Stream-Seq or Stream-Closed are available in Redis mode"
            edge.gate.audit(access, conflict: "notImplemented")
            fail(.notImplemented, reason)
        }
    }

    /// Publishes one message after the other, so that a failure leaves no hole.
    private func publish(_ messages: ArraySlice<ArraySlice<UInt8>>, _ pass: RoomPass) {
        let token = token { [self] result in
            let failure: StreamFailure
            switch result {
            case .success(let outcome) where outcome.accepted == nil: failure = StreamFailure(.refused(outcome))
            case .success where messages.count > 1: return publish(messages.dropFirst(), pass)
            case .success(let outcome):
                return succeed(isNew: true, outcome.accepted?.position.map { [StreamProtocol.nextOffset($0)] } ?? [])
            case .failure(let error): failure = StreamFailure(error)
            }
            let number = messages.startIndex
            fail(failure.status, (number > 0 ? "after \(number) stored messages: " : "") + failure.message)
        }
        guard let token, let body = messages.first else { return }
        edge.diagnostics.publishes?.expect(token, from: caller.identity, via: StreamEndpoint.transport)
        let key = keys[messages.startIndex] ?? []
        edge.rooms.publish(
            token,
            pass,
            body: body,
            producer: nil,
            idempotencyKey: key,
            author: key.isEmpty ? .unknown : command.author
        )
    }
}
