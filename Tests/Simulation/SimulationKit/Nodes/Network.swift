import DequeModule
import PeerProtocol
import Primitives

/// The mesh: one TCP connection per pair of nodes. It delivers in order, or is reset and loses the frames in flight.
/// Its two lanes are ordered separately, and the bulk lane is slower. A cut direction only delays frames, as packet
/// loss does, until it heals or either side closes the connection.
struct Network {
    struct Lane {
        var frames: Deque<(arrival: Instant, bytes: [UInt8], group: GroupID?)> = []
        var lastArrival = Instant.zero
    }

    struct Direction {
        var live = Lane()
        var bulk = Lane()
        /// The number of active faults that cut this direction.
        var cuts = 0
        var slowness: UInt64 = 1
        /// When the last message arrived.
        var heard = Instant.zero

        var isEmpty: Bool { live.frames.isEmpty && bulk.frames.isEmpty }

        subscript(lane: PeerLane) -> Lane {
            get { lane == .live ? live : bulk }
            set { if lane == .live { live = newValue } else { bulk = newValue } }
            _modify { if lane == .live { yield &live } else { yield &bulk } }
        }

        /// Resets the direction, with no frames in flight.
        mutating func begin(at now: Instant) {
            for lane in [PeerLane.live, .bulk] {
                self[lane].frames.removeAll()
                self[lane].lastArrival = now
            }
        }
    }

    struct Pair {
        var epoch: UInt32 = 0
        var isConnected = false
        /// The third node through which the connection runs, if any.
        var carrier: Int?
    }

    let count: Int
    var directions: [Direction]
    var pairs: [Pair]
    /// `believesUp[a * count + b]`: a's process was told that its link to b is up, and not yet that it is down.
    var believesUp: [Bool]
    /// Nil unless messages are being counted.
    var traffic: MeshTraffic?

    init(count: Int) {
        self.count = count
        directions = Array(repeating: Direction(), count: count * count)
        pairs = Array(repeating: Pair(), count: count * count)
        believesUp = Array(repeating: false, count: count * count)
    }

    func link(_ from: Int, _ to: Int) -> Int { from * count + to }
    func pair(_ a: Int, _ b: Int) -> Int { min(a, b) * count + max(a, b) }

    func isOpen(_ a: Int, _ b: Int) -> Bool {
        directions[link(a, b)].cuts == 0 && directions[link(b, a)].cuts == 0
    }
}
