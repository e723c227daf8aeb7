/// Why rows of an outbox have to wait for a later read.
enum OutboxDelay: Equatable {
    /// The reader itself holds back a *step*, one of the requests that a row makes. Either the reader's claim on the
    /// step's partition, which fences other readers, is still unanswered or was granted only during this batch, or
    /// `OutboxLane.admits` limits what this batch may send to the partition. Such a delay is neither counted nor
    /// reported.
    case routine
    /// The database or the cluster has refused. The reason is reported to the operator.
    case error(String)

    /// A refusal without a text has nothing to report, and counts as routine.
    init(reason: String) { self = reason.isEmpty ? .routine : .error(reason) }
}
