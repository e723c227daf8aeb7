/// Why rows of an outbox have to wait for a later read.
enum OutboxDelay: Equatable {
    /// Nothing has failed, so the delay is neither counted nor reported. The reader turns each row into *steps*,
    /// requests such as a publish, and may send a step only after it has *claimed* the step's partition, which shuts
    /// out other readers (see `OutboxLane`). The reader holds a step back in these cases:
    ///
    /// - The claim is still unanswered.
    /// - The claim was granted after this batch of rows was read, so another reader may have published them already.
    /// - This batch has sent the partition as many steps as it may. A timeout lowers that limit (`OutboxLane.admits`).
    /// - The partition refused a step of the previous batch for a full disk, and this step would not free any space.
    case routine
    /// The database or the cluster has refused. The reason is reported to the operator.
    case error(String)

    /// A refusal without a text has nothing to report, and counts as routine.
    init(reason: String) { self = reason.isEmpty ? .routine : .error(reason) }
}
