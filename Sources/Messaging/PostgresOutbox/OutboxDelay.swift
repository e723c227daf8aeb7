/// Why rows of an outbox have to wait for a later read.
enum OutboxDelay: Equatable {
    /// The reader itself postpones a row's steps: its claim on their partition is still unanswered or was granted only
    /// during this batch, or the partition admits no more such steps in this batch. Neither counted nor reported.
    case routine
    /// The database or the cluster has refused. The reason is reported to the operator.
    case error(String)

    /// A refusal without a text has nothing to report, and counts as routine.
    init(reason: String) { self = reason.isEmpty ? .routine : .error(reason) }
}
