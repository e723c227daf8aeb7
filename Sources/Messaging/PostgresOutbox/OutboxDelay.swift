/// Why rows of an outbox have to wait for a later read.
enum OutboxDelay: Equatable {
    /// The reader itself holds steps back, because their partition's claim is under way or new, or because the
    /// partition gets only some steps in this batch. This is neither counted nor reported.
    case routine
    /// The database or the cluster has refused. The reason is reported to the operator.
    case error(String)

    /// A refusal without a text has nothing to report, and counts as routine.
    init(reason: String) { self = reason.isEmpty ? .routine : .error(reason) }
}
