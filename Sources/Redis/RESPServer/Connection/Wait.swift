import Hubs
import Keys
import Primitives
import Rooms

/// What a command that runs alone is waiting for, with the state needed to resume it.
enum Wait {
    /// The replies to the key commands of this transaction.
    case transaction(TransactionQueue)
    /// The answers of key partitions.
    case query(KeyQuery)
    case acknowledgements(Acknowledgements)
    /// The answer to this request about channels.
    case channels(request: UInt64, write: (ChannelReply) -> Void)
    /// Answers of other shards, or of the node.
    case shards
    /// The cluster's answer to a change of users.
    case users
    /// Capacity for the next part of a long command.
    case capacity(send: () -> Void)
    /// The next tick, to continue a long-running operation.
    case tick(step: () -> Void)
    /// The end of CLIENT PAUSE.
    case pause
    /// The chance to send the next part of an RDB file.
    case export(KeyExport, delimiter: [UInt8])
    /// WAIT or WAITAOF. The query is nil between two polls of the owners.
    case replicas(ReplicaWait, KeyQuery?)
}

struct ReplicaWait {
    let count: Int64
    let deadline: Instant
    /// The last number of replicas that the owners reported.
    var have: Int64 = 0
    /// For WAITAOF: true once the writes are on disk. Replicas are only counted from then on.
    var isSynced: Bool?
    var needsSync = false

    var isSatisfied: Bool { have >= count && (!needsSync || isSynced == true) }
}

/// Identifies a command that may block, or the parts of a long one, at the owner of its keys.
struct KeyTicket: Equatable {
    let number: UInt64
    let partition: Int
}

/// A query to one or several key partitions. Its requests have consecutive numbers.
final class KeyQuery {
    enum Progress: Equatable {
        case incomplete
        case complete
        /// The only partition that was asked has certainly done nothing.
        case refused(RequestError)
        /// The outcome is unknown.
        case unknown
    }

    let first: UInt64
    private var replies: [[UInt8]]
    private var missing: Int
    private let isLenient: Bool
    private let done: ([[UInt8]]) -> Void

    /// With `isLenient`, a partition that fails has an empty reply.
    init(first: UInt64, count: Int, isLenient: Bool, _ done: @escaping ([[UInt8]]) -> Void) {
        self.first = first
        self.isLenient = isLenient
        replies = Array(repeating: [], count: count)
        missing = count
        self.done = done
    }

    /// An answer to a request of an earlier query is ignored.
    func answer(_ request: UInt64, _ result: Result<KeyOutcome, RequestError>) -> Progress {
        guard request >= first, request - first < UInt64(replies.count) else { return .incomplete }
        switch result {
        case .success(.replied(let bytes)), .success(.waits(let bytes)): replies[Int(request - first)] = bytes
        case _ where isLenient: break
        case .failure(let error) where error.isDefinite && replies.count == 1: return .refused(error)
        default: return .unknown
        }
        missing -= 1
        return missing == 0 ? .complete : .incomplete
    }

    /// Passes the replies to the completion handler.
    func finish() {
        assert(missing == 0, "all partitions have answered")
        done(replies)
    }
}
