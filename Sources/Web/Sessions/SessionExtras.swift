import Primitives
import Rooms

/// The state that many sessions never need. It costs them one pointer, and is allocated by the first change.
struct SessionExtras {
    private final class Storage {
        var assignedID: [UInt8] = []
        var tokenDeadline = Instant.distantFuture
        @Sparse var gate: SessionGate.State
        @Sparse var congestion: Congestion
        @Sparse var outputStamp: (any OutputStamp)?
        var rows: [RoomName: Int32]?

        var hasGateState: Bool { !_gate.isBlank }
    }

    private var storage: Storage?

    private mutating func open() -> Storage {
        let opened = storage ?? Storage()
        storage = opened
        return opened
    }

    /// The connection's id, if the connect hook was given one.
    var assignedID: [UInt8]? { storage.flatMap { $0.assignedID.isEmpty ? nil : $0.assignedID } }
    mutating func assign(id: [UInt8]) { if !id.isEmpty { open().assignedID = id } }

    /// When `SessionExpiry` acts on the connection's credentials.
    var tokenDeadline: Instant {
        get { storage?.tokenDeadline ?? .distantFuture }
        set { if newValue != tokenDeadline { open().tokenDeadline = newValue } }
    }

    var hasGateState: Bool { storage?.hasGateState ?? false }
    // These two are read for each publish, and do not copy the rest of the gate's state.
    var allowance: PublishAllowance? { storage?.$gate?.allowance }
    var hasPendingRooms: Bool { storage?.$gate?.pending.isEmpty == false }
    var gate: SessionGate.State {
        get { storage?.gate ?? .blank }
        _modify {
            let storage = open()
            yield &storage.gate
        }
    }

    var isCongested: Bool { storage?.$congestion != nil }
    var congestion: Congestion {
        get { storage?.congestion ?? .blank }
        _modify {
            let storage = open()
            yield &storage.congestion
        }
    }

    /// The index of each room in the session's memberships. Nil while these are few.
    var rows: [RoomName: Int32]? {
        get { storage?.rows }
        _modify {
            let storage = open()
            yield &storage.rows
        }
    }

    /// Nil if frames are written as they are.
    var outputStamp: (any OutputStamp)? {
        get { storage?.outputStamp }
        set { open().outputStamp = newValue }
    }
}
