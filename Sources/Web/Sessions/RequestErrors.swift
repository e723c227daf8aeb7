import ClientProtocol
import Hubs
import Primitives
import Rooms

/// Translates the broker's errors for clients.
extension RequestError {
    var clientError: ClientError {
        switch self {
        case .noQuorum:
            ClientError(
                code: 100,
                message: "no quorum: the room's partition has no owner; nothing was done",
                isTemporary: true
            )
        case .diskFull:
            ClientError(
                code: 100,
                message: "disk full: no replica of the room has disk space left; nothing was done",
                isTemporary: true
            )
        case .noMemory(let growth): ClientError(code: 100, message: growth.refusalText, isTemporary: true)
        case .refusedByRedis(let reason):
            ClientError(
                code: 100,
                message: "Redis cannot take the request: \(reason); nothing was done",
                isTemporary: true
            )
        case .busy: ClientError(code: 111, message: "too many requests in flight; nothing was done", isTemporary: true)
        case .shed: .overloaded
        case .timeout:
            ClientError(
                code: 100,
                message: "timeout: the outcome is unknown; retry with the same idempotency key",
                isTemporary: true
            )
        case .alreadySubscribed: .alreadySubscribed
        case .notSubscribed: ClientError(code: 103, message: "not subscribed with acknowledgements")
        case .badPosition: ClientError(code: 112, message: "the position is from another epoch, or was not delivered")
        case .tooManySubscriptions:
            ClientError(code: 106, message: "too many subscriptions of this connection: limits.rooms_per_connection")
        case .namespaceFull:
            ClientError(code: 111, message: "this room's namespace has too many connections", isTemporary: true)
        case .tooManyCursors:
            ClientError(
                code: 107,
                message:
                    "limit reached: \(PartitionState.cursorsPerRoom) named cursors per room, or rooms per partition, "
                    + "or this user's cursors_per_user or rooms_per_user"
            )
        case .messageTooLarge(let limit):
            ClientError(code: 107, message: "message too large: the limit is \(limit) bytes")
        case .refused(let outcome): outcome.clientError
        case .notStored: ClientError(code: 108, message: "the room keeps no history")
        case .keyed: ClientError(code: 107, message: "the room is keyed: use map_publish, or a map subscription")
        case .operationsUnsupported:
            ClientError(code: 108, message: "not available in Redis mode, or during a takeover from Redis")
        case .editsUnsupported:
            ClientError(
                code: 108,
                message:
                    "not available: editing and erasure work neither in Redis mode nor during a takeover from Redis"
            )
        case .producersUnsupported:
            ClientError(code: 107, message: "producers are not available in Redis mode: use an idempotency key")
        case .tooLong: .badRequest
        case .standby(let primary):
            ClientError(code: 100, message: RequestError.standbyText(primary: primary), isTemporary: true)
        }
    }
}

extension PublishOutcome {
    /// The error for a publish that was refused. Outcomes that are not refusals map to a bad request.
    var clientError: ClientError {
        switch self {
        case .sequenceGap(let expected):
            ClientError(code: 107, message: "producer sequence gap: expected \(expected)")
        case .fenced(let current): ClientError(code: 107, message: "producer fenced: its epoch is now \(current)")
        case .unknownProducer:
            ClientError(code: 107, message: "unknown producer: begin at sequence 0 with a higher epoch")
        case .limitReached: ClientError(code: 107, message: "limit reached: rooms per partition or producers per room")
        case .tooManyRoomsOfUser:
            ClientError(
                code: 107,
                message: "limit reached: this user has created limits.rooms_per_user rooms; use one that exists"
            )
        case .scheduleFull:
            ClientError(
                code: 107,
                message: "limit reached: \(Schedule.bytesMax >> 20) MiB of scheduled messages per partition; cancel "
                    + "some, or wait until they are published"
            )
        case .tableFull:
            ClientError(
                code: 107,
                message: "limit reached: max_keys of the room, or \(KeyedTable.bytesMax >> 20) MiB of tables per "
                    + "partition; remove some keys"
            )
        case .idempotencyFull:
            ClientError(
                code: 111,
                message: "too many idempotency keys in the room's partition; nothing was done. Retry later, or raise "
                    + "limits.idempotency_memory",
                isTemporary: true
            )
        case .noMemory(let growth): RequestError.noMemory(growth).clientError
        case .changeRefused(let reason, let number): reason.clientError(number)
        case .markRefused(let reason): reason.clientError
        case .deferred(let reason): ClientError(code: 100, message: reason.text, isTemporary: true)
        case .ambiguousRow, .migratedRow:
            ClientError(
                code: 107,
                message: "may be published already: before created_at was migrated, a row had the same id and payload. "
                    + "Insert this row again only if it is a new one that has reused the id"
            )
        case .appended, .duplicate, .duplicateUnknownOffset, .scheduled, .removed, .unmet, .stream, .copied,
            .erasureFinished, .marked:
            .badRequest
        }
    }

    /// The result of an accepted publish, or nil if it was refused.
    var accepted: (position: Position?, isDuplicate: Bool)? {
        switch self {
        case .appended(let position): (position.epoch == 0 ? nil : position, false)
        case .duplicate(let position): (position, true)
        case .duplicateUnknownOffset: (nil, true)
        // A client has removed a key that was not there.
        case .unmet: (nil, false)
        default: nil
        }
    }
}

extension OutboxDeferral {
    fileprivate var text: String {
        switch self {
        case .fenced: "another node has begun to read the outbox"
        case .outOfOrder: "an earlier row has not reached the room's partition"
        case .full: "too many rows have passed the table's first row, or the cluster has too many outboxes"
        }
    }
}

extension ClientError {
    /// The client left the room before its subscribe was answered.
    static let unsubscribedTooSoon = ClientError(code: 100, message: "unsubscribed before it began", isTemporary: true)
}

/// Converts a publish request for the broker.
extension PublishRequest {
    /// The error for fields that are not supported and would change the meaning.
    static func refusal(of unsupported: [String]) -> ClientError {
        ClientError(code: 108, message: "not supported: " + unsupported.joined(separator: ", "))
    }

    /// - Parameter pool: suits a body that is only needed until the broker has it.
    func encodedBody(in pool: inout SlicePool) -> ArraySlice<UInt8> { pool.write { writeBody(from: nil, to: &$0) } }

    func encodedBody(from sender: MessageBody.Sender?, origin: MessageOrigin? = nil, in pool: inout SlicePool)
        -> ArraySlice<UInt8>
    {
        pool.write { writer in BorrowedSender.lend(sender) { writeBody(from: $0, origin: origin, to: &writer) } }
    }

    func encodedBody(from sender: MessageBody.Sender? = nil) -> ArraySlice<UInt8> {
        var writer = ByteWriter()
        BorrowedSender.lend(sender) { writeBody(from: $0, to: &writer) }
        return writer.take()[...]
    }

    func writeBody(from sender: BorrowedSender?, origin: MessageOrigin? = nil, to writer: inout ByteWriter) {
        MessageBody.encode(
            payload: data,
            isJSON: !isBinary,
            timeToLive: timeToLive,
            tags: hasExtras ? tagsWithExclusion : tags,
            sender: sender,
            origin: origin,
            into: &writer
        )
    }

    private var tagsWithExclusion: ArraySlice<UInt8> {
        guard !extras.excludedClient.isEmpty else { return tags }
        return ExclusionTag.adding(extras.excludedClient, to: MessageTags.removing(ExclusionTag.name, from: tags))
    }

    /// The user in whose name a backend publishes.
    var namedSender: MessageBody.Sender? {
        extras.user.isEmpty ? nil : MessageBody.Sender(user: extras.user, client: [], info: extras.info)
    }

    /// The command for a new message that `hasExtras`.
    func command(from sender: MessageBody.Sender?, by author: Author) -> PublishCommand {
        var command = PublishCommand(
            room: RoomName(channel),
            producer: producerStamp,
            idempotencyKey: idempotencyKey,
            body: encodedBody(from: sender),
            author: author
        )
        if extras.version > 0 { command.version = MessageVersion(extras.version, epoch: Array(extras.versionEpoch)) }
        return command
    }

    var producerStamp: ProducerStamp? {
        guard mayHaveOptions, let producer else { return nil }
        return ProducerStamp(id: producer.id, epoch: producer.epoch, sequence: producer.sequence)
    }
}
