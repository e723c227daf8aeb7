/// Why rows of an outbox have to wait for a later read.
enum OutboxDelay: Equatable {
    /// Nothing has failed, so the delay is neither counted nor reported. A row's request, such as a publish, waits for
    /// its partition in these cases (see `OutboxLane`):
    ///
    /// - The reader has asked to *claim* the partition, which shuts out other readers, and has no answer yet.
    /// - The claim was granted after this batch of rows was read, so another reader may have published them already.
    /// - This batch has sent the partition as many requests as it may.
    /// - A full disk made the partition refuse a request of the previous batch. This batch then sends the partition
    ///   only requests that free space, such as `history_remove`, and the others wait.
    case routine
    /// The database or the cluster has refused. The reason is reported to the operator.
    case error(String)

    /// A refusal without a text has nothing to report, and counts as routine.
    init(reason: String) { self = reason.isEmpty ? .routine : .error(reason) }
}
