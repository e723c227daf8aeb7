import Primitives

/// Both sides of a leadership transfer (Raft thesis, 3.10).
struct LeadershipTransfer: Sendable {
    /// On the leader: the voter that is to take over.
    private(set) var target: NodeID?
    /// On the target: the ticks left to start its election. The offer may arrive while committed entries are not
    /// applied yet, and one of them may change the membership. The election then starts right after they are applied.
    private var offerTicks = 0

    var hasOffer: Bool { offerTicks > 0 }

    mutating func start(to voter: NodeID) { target = voter }

    mutating func abort() { target = nil }

    /// The leader has sent `.timeoutNow`. Its offer expires after half an election timeout: nobody can publish in the
    /// meantime, and any later the leader may have aborted the transfer and continued to lead.
    mutating func receiveOffer(electionTicks: Int) { offerTicks = max(1, electionTicks / 2) }

    mutating func tick() {
        if offerTicks > 0 { offerTicks -= 1 }
    }
}
