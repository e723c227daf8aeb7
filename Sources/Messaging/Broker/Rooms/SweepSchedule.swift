import Primitives
import Rooms

/// Decides when the owner of a partition sweeps its log. A sweep moves the messages that are still retained in the
/// oldest part to the end of the log, a part at a time, so that the disk space of the expired ones can be freed.
///
/// Retained messages are moved when three quarters of the log are not needed. Each byte written then costs at most a
/// third of a byte more. Smaller amounts of expired data should leave the disk soon, too, but freeing them costs moving
/// everything that is retained. The more that is, the longer the sweep waits: at most one mebibyte is moved per
/// `cleanup`.
struct SweepSchedule {
    /// The sweep ends at this index. Nil if no sweep is in progress.
    private(set) var end: LogIndex?
    private var last = Instant.zero
    /// The state's `forgottenBytes` when the last sweep began.
    private var began = 0
    /// The value of `began` for the last completed sweep. Nil if this owner has not completed any.
    private var finished: Int?

    /// Begins a sweep if one is due. The state is only read. It is `inout` because that saves a copy of its fields.
    mutating func begin(
        _ state: inout PartitionState,
        at now: Instant,
        cleanup: Interval,
        sweepBytes: Int,
        isDiskFull: Bool = false
    ) -> Bool {
        guard end == nil, now - last >= cleanup, state.logFloor <= state.applied else { return false }
        let (log, retained, forgotten) = (state.logBytes, state.sweepBytes, state.forgottenBytes)
        // For data that expired before this owner's first sweep, only the size of the log shows whether it was swept.
        let hasExpired = finished.map { $0 != forgotten } ?? (forgotten > 0 || log / 2 > retained)
        // Room operations, refused publishes and acknowledgements fill the log, too, although nothing expires.
        let isWasteful = log >= sweepBytes && log / 4 >= retained
        // Writes are refused until something is freed, so a smaller gain is worth the work.
        let isUrgent = isDiskFull && hasExpired && log - retained >= max(sweepBytes, log / 8)
        guard isWasteful || isUrgent || hasExpired && now - last >= cleanup * UInt64(1 + retained >> 20) else {
            return false
        }
        force(&state, at: now)
        return true
    }

    /// Begins a sweep although none is due.
    mutating func force(_ state: inout PartitionState, at now: Instant) {
        last = now
        began = state.forgottenBytes
        end = state.applied
    }

    mutating func finish(isWhole: Bool) {
        end = nil
        if isWhole { finished = began }
    }
}
