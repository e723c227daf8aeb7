import Hubs
import Keys
import Primitives
import Rooms

extension RESPConnection {
    /// What a connection waits for before it may take its next command, with what is known about the answer.
    enum Waiting {
        case nothing
        /// Units that go through the key partition's log. Others may follow them.
        case units
        /// A read-only unit, which nothing may follow.
        case unit
        /// The keys of a transaction. Their outcome goes to `done`.
        case transaction(done: (KeyOutcome) -> Void)
        /// A command that may block was sent to its owner. If its reply arrives before the news that it has blocked,
        /// `early` has that reply. The reply itself is nil if its outcome is unknown.
        case blocking(Ticket, early: [UInt8]??)
        /// A blocked command, which waits for a key.
        case blocked(Ticket, row: UInt16?)
        /// The answers of key partitions.
        case query(KeyQuery)
        case publishes
        case acknowledgements(Acknowledgements)
        /// An answer about channels.
        case channels(done: (Result<ChannelReply, RequestError>) -> Void)
        /// Answers of other shards.
        case shards
        /// The cluster's answer to a change of users.
        case users
        /// Room for the next part of a long command.
        case room
        /// The next tick, for the next step of long work.
        case tick(step: () -> Void)
        /// CLIENT PAUSE.
        case pause
        /// A file that is being sent, until its next part is asked for.
        case export(KeyExport, mark: [UInt8])
        /// WAIT. Between two questions to the owners, there is no query.
        case replicas(ReplicaWait, KeyQuery?)
    }

    /// Names a command that may block, at the owner of its keys.
    struct Ticket {
        let number: UInt64
        let partition: Int
    }

    struct ReplicaWait {
        let count: Int64
        let deadline: Instant
        /// The last number of replicas that the owners reported.
        var have: Int64 = 0
    }

    /// Nothing is in flight.
    var isIdle: Bool { if case .nothing = waiting { true } else { false } }
    var isBlocked: Bool { if case .blocked = waiting { true } else { false } }
    /// Waits for the end of CLIENT PAUSE.
    var isSuspended: Bool { if case .pause = waiting { true } else { false } }

    /// The command that may block or has blocked.
    var ticket: Ticket? {
        switch waiting {
        case .blocking(let ticket, _), .blocked(let ticket, _): ticket
        default: nil
        }
    }

    /// True if a client that has closed its sending side still waits for replies. As in Redis, it gets the replies to
    /// all its commands. The exception is a command that waits for a key or for replicas, because that may take for
    /// ever.
    var owesAnswer: Bool {
        switch waiting {
        case .nothing, .blocked, .replicas(_, nil):
            phase == .open && (!out.isEmpty || stream.queuedBytes > 0 || holdsCommandsBack)
        default: phase == .open
        }
    }
}
