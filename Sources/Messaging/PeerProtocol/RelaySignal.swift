import Primitives

/// Keeps a relay and an owner in step while the ownership begins, is handed over or is busy. Since feature level 6.
package enum RelaySignal: Equatable, Sendable {
    /// To the owner: the relay has sent all its registrations, such as its subscriptions. Answers the owner's
    /// `RollCall`, and names the run of the relay's node.
    case registered(RunID)
    /// To a relay: send no commands or best-effort messages until `resume`, and answer with `paused`. An
    /// `OwnerHandover` pauses the relays to empty the links before the next owner takes over. It sends `pause` twice:
    /// first to receive all that the relays have sent, then to learn that they have received all that the owner has
    /// sent. `round` is a random number that matches each answer to its `pause`.
    case pause(round: UInt64)
    /// To the owner: the relay has received everything that was sent before the `pause`.
    case paused(round: UInt64)
    /// To a relay that has registered: start or continue sending. Not sent during a roll call or a handover.
    case resume
    /// To a relay: a slow command holds up the partition, so answers are late but will come. It is repeated every
    /// `busyInterval`. Since feature level 7.
    case busy

    package static let busyInterval = Interval.seconds(1)

    func encode(into writer: inout ByteWriter) {
        switch self {
        case .registered(let run): writer.writeVarints(0, UInt64(run.rawValue))
        case .pause(let round): writer.writeVarints(1, round)
        case .paused(let round): writer.writeVarints(2, round)
        case .resume: writer.writeVarint(3)
        case .busy: writer.writeVarint(4)
        }
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        switch try reader.readVarint() {
        case 0: self = .registered(RunID(UInt64(try reader.readCount(limit: Int(UInt32.max), "run"))))
        case 1: self = .pause(round: try reader.readVarint())
        case 2: self = .paused(round: try reader.readVarint())
        case 3: self = .resume
        case 4: self = .busy
        case let other: throw .unknown(field: "relay signal", value: other)
        }
    }
}
