import Primitives

/// An operation of a client, a subscriber or the fault injector.
package enum RecordKind: UInt8, Sendable, CaseIterable {
    /// A publish of `message`. `offset` is set if the acknowledgement contained it.
    case publish = 1
    /// A subscriber received `message` at `offset`.
    case receive = 2
    /// A subscriber or a named consumer (`producer`) has acknowledged all messages up to `offset`.
    case acknowledge = 3
    /// A session's position was set to `offset`, so the next message must be `offset + 1`. A higher position than the
    /// session's last one is a declared gap, and a lower one announces redelivery.
    case subscribe = 4
    /// A linearizable read of the room's last offset returned `offset`.
    case read = 5
    /// A read of the stored cursor of consumer `producer` returned `offset`.
    case cursor = 6
    /// A fault was active on node `process` from `invoked` to `returned`. `message` is the harness's number for the
    /// fault.
    case fault = 7
}

/// The outcome of an operation, with Jepsen's three values: `fail` means that it certainly had no effect, and `info`
/// that the outcome is unknown, as after a timeout.
package enum RecordOutcome: UInt8, Sendable, CaseIterable {
    case ok = 0
    case fail = 1
    case info = 2
}

/// One observation of a run. All times are from the harness's clock.
///
/// Fields that do not apply are 0. Rooms and epochs are numbers from the history's symbol tables, messages are numbered
/// by the harness, and offsets belong to a room. All of them start at 1.
package struct HistoryRecord: Equatable, Sendable {
    /// When the operation was started.
    package var invoked: Instant
    /// When the operation ended, or `distantFuture` if it never did. For a receive, this equals `invoked`.
    package var returned: Instant
    /// The logical process: a publisher, or a subscriber's session across all its connections.
    package var process: UInt32
    /// The number of the connection, which is unique in the run.
    package var connection: UInt32
    package var kind: RecordKind
    package var room: UInt32
    package var epoch: UInt32
    /// The idempotent producer or the named consumer. 0 if there is none.
    package var producer: UInt64
    package var producerGeneration: UInt32
    /// The producer's sequence number. With 0, no order is guaranteed.
    package var sequence: UInt64
    /// The number of the message. All attempts to publish it have the same number.
    package var message: UInt64
    package var offset: UInt64
    package var outcome: RecordOutcome

    package init(
        invoked: Instant,
        returned: Instant,
        process: UInt32,
        connection: UInt32 = 0,
        kind: RecordKind,
        room: UInt32 = 0,
        epoch: UInt32 = 0,
        producer: UInt64 = 0,
        producerGeneration: UInt32 = 0,
        sequence: UInt64 = 0,
        message: UInt64 = 0,
        offset: UInt64 = 0,
        outcome: RecordOutcome = .ok
    ) {
        self.invoked = invoked
        self.returned = returned
        self.process = process
        self.connection = connection
        self.kind = kind
        self.room = room
        self.epoch = epoch
        self.producer = producer
        self.producerGeneration = producerGeneration
        self.sequence = sequence
        self.message = message
        self.offset = offset
        self.outcome = outcome
    }
}
