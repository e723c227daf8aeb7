/// A `Delivery`'s state for one connection.
@usableFromInline struct Lane {
    @usableFromInline enum State {
        /// The slot belongs to no connection of this edge.
        case closed
        /// Frames go through this turn's list.
        case direct
        /// The edge has to queue frames.
        case congested
    }

    @usableFromInline var list = FrameList.empty
    @usableFromInline var form: UInt16 = 0
    @usableFromInline var state = State.closed
    /// The slot is among those to flush.
    @usableFromInline var isDirty = false

    @inlinable var isOpen: Bool { if case .closed = state { false } else { true } }
    @inlinable var isDirect: Bool { if case .direct = state { true } else { false } }

    @inlinable init() {}
}

/// The output side of an edge: which frames go to which connection in this turn, and which connections have to be
/// flushed at its end. Connections are identified by the slots of their sessions. The state is kept in flat arrays, so
/// that a message for a thousand connections touches two arrays and no objects.
///
/// The edge decides what happens to a frame that a connection cannot take, because this differs between protocols.
///
/// The type is public and inlinable, because only then does the optimizer specialize it for the edges' frames.
public struct Delivery<Frame: SharedFrame> {
    @usableFromInline var lanes: ContiguousArray<Lane> = []
    @usableFromInline var tree = FrameTree<Frame>()
    @usableFromInline var dirty: ContiguousArray<UInt32> = []
    /// How many slots of `dirty` have been returned by `nextToFlush`.
    @usableFromInline var flushed = 0
    @usableFromInline var refused: ContiguousArray<UInt32> = []
    /// Counts the calls of `spread`.
    @usableFromInline var messages: UInt64 = 0
    /// For each form, the last message that was encoded in it, and the number of that frame.
    @usableFromInline var encoded: ContiguousArray<(message: UInt64, frame: Int32)> = []
    @usableFromInline let maxBytes: Int
    @usableFromInline let maxFrames: Int

    /// A list rejects a frame that would take it over these limits. Its first frame is always accepted.
    @inlinable public init(maxBytes: Int = .max, maxFrames: Int = .max) {
        self.maxBytes = maxBytes
        self.maxFrames = maxFrames
    }

    // MARK: Lanes

    /// Opens the lane of a new connection. `form` identifies the encoding of its messages.
    @inlinable public mutating func open(_ slot: UInt32, form: UInt16) {
        while lanes.count <= Int(slot) { lanes.append(Lane()) }
        assert(!lanes[Int(slot)].isOpen && lanes[Int(slot)].list.isEmpty, "a slot has one connection at a time")
        lanes[Int(slot)].state = .direct
        setForm(slot, form)
    }

    /// Closes a lane and discards its list.
    @inlinable public mutating func close(_ slot: UInt32) {
        guard isOpen(slot) else { return }
        lanes[Int(slot)].list = .empty
        lanes[Int(slot)].state = .closed
    }

    /// Returns true if the slot belongs to a connection of this edge.
    @inlinable @inline(__always)
    public func isOpen(_ slot: UInt32) -> Bool { Int(slot) < lanes.count && lanes[Int(slot)].isOpen }

    /// Changes the encoding of a connection's later messages.
    @inlinable public mutating func setForm(_ slot: UInt32, _ form: UInt16) {
        precondition(form < .max, "the last number stands for no form")
        while encoded.count <= Int(form) { encoded.append((0, 0)) }
        lanes[Int(slot)].form = form
    }

    /// A lane that is not direct rejects all frames, for example because they must wait for an unfinished reply.
    @inlinable @inline(__always)
    public mutating func setDirect(_ slot: UInt32, _ isDirect: Bool) {
        if isOpen(slot) { lanes[Int(slot)].state = isDirect ? .direct : .congested }
    }

    // MARK: Frames

    /// Adds a message to the lists of all open lanes among `slots`, and returns how many of them took it. The others
    /// are in `congested`. `encode` is called at most once for each form.
    @inlinable @inline(__always)
    public mutating func spread(to slots: [UInt32], _ encode: (_ form: UInt16) -> Frame) -> Int {
        if !refused.isEmpty { refused.removeAll(keepingCapacity: true) }
        messages &+= 1
        // Neighbours nearly always have the same list and form. The tree is consulted once for each such run of lanes.
        var run: (form: UInt16, from: FrameList, to: FrameList?, lanes: Int32) = (.max, .empty, nil, 0)
        var served = 0
        for slot in slots where Int(slot) < lanes.count {
            var lane = lanes[Int(slot)]
            guard lane.isDirect else {
                if lane.isOpen { refused.append(slot) }
                continue
            }
            if lane.list != run.from || lane.form != run.form {
                if let list = run.to { tree.move(users: run.lanes, from: run.from, to: list) }
                let form = Int(lane.form)
                if encoded[form].message != messages { encoded[form] = (messages, tree.add(encode(lane.form))) }
                run = (lane.form, lane.list, extended(lane.list, by: encoded[form].frame), 0)
            }
            guard let list = run.to else {
                refused.append(slot)
                continue
            }
            if !lane.isDirty { dirty.append(slot) }
            lane.list = list
            lane.isDirty = true
            lanes[Int(slot)] = lane
            run.lanes &+= 1
            served &+= 1
        }
        if let list = run.to { tree.move(users: run.lanes, from: run.from, to: list) }
        return served
    }

    /// The open lanes that did not take the message of the last `spread`.
    @inlinable public var congested: ContiguousArray<UInt32> { refused }

    /// Adds a frame to the list of one connection. Returns false if its lane does not take it.
    @inlinable public mutating func give(_ frame: Frame, to slot: UInt32) -> Bool {
        guard Int(slot) < lanes.count, lanes[Int(slot)].isDirect else { return false }
        let old = lanes[Int(slot)].list
        guard let list = extended(old, by: tree.add(frame)) else { return false }
        tree.move(users: 1, from: old, to: list)
        lanes[Int(slot)].list = list
        mark(slot)
        return true
    }

    /// Returns the list with this frame at its end, or nil if that exceeds the limits.
    @inlinable @inline(__always)
    mutating func extended(_ list: FrameList, by frame: Int32) -> FrameList? {
        let child = tree.child(of: list, with: frame)
        return list.isEmpty || tree[child].bytes <= maxBytes && Int(tree[child].count) <= maxFrames ? child : nil
    }

    // MARK: Lists

    /// The size of a connection's list in bytes.
    @inlinable public func bytes(for slot: UInt32) -> Int { tree[lanes[Int(slot)].list].bytes }

    /// Returns a connection's list, and leaves the connection with an empty one.
    @inlinable @inline(__always)
    public mutating func take(_ slot: UInt32) -> FrameList {
        let list = lanes[Int(slot)].list
        if !list.isEmpty { lanes[Int(slot)].list = .empty }
        return list
    }

    /// The size of a list in bytes.
    @inlinable public func bytes(of list: FrameList) -> Int { tree[list].bytes }
    /// The number of frames in a list.
    @inlinable public func count(of list: FrameList) -> Int { Int(tree[list].count) }
    /// Returns true if several connections have exactly this list in this turn.
    @inlinable public func isShared(_ list: FrameList) -> Bool { tree[list].users > 1 }
    /// Returns the frames of a list, in order.
    @inlinable public mutating func frames(of list: FrameList) -> [Frame] { tree.frames(of: list) }
    /// Returns the bytes of a list as one array, which is made once for all connections with this list.
    @inlinable public mutating func joined(_ list: FrameList) -> [UInt8] { tree.joined(list) }
    /// Appends the bytes of a list.
    @inlinable public mutating func append(_ list: FrameList, to bytes: inout [UInt8]) { tree.append(list, to: &bytes) }

    // MARK: The end of the turn

    /// Notes that a connection has to be flushed at the end of the turn.
    @inlinable @inline(__always)
    public mutating func mark(_ slot: UInt32) {
        guard !lanes[Int(slot)].isDirty else { return }
        lanes[Int(slot)].isDirty = true
        dirty.append(slot)
    }

    /// The number of connections that wait to be flushed.
    @inlinable public var waiting: Int { dirty.count - flushed }

    /// True if a connection was marked in this turn, or is left from an earlier one.
    @inlinable public var hasOutput: Bool { !dirty.isEmpty }

    /// Returns the next slot to flush. A flush may cause more output, so a slot that is marked again is returned again.
    @inlinable @inline(__always)
    public mutating func nextToFlush() -> UInt32? {
        guard flushed < dirty.count else { return nil }
        let slot = dirty[flushed]
        flushed += 1
        lanes[Int(slot)].isDirty = false
        return slot
    }

    /// Forgets the frames that were written. Connections that `nextToFlush` has not returned yet keep their lists and
    /// their places. The lists of the others must have been taken.
    @inlinable public mutating func endTurn() {
        guard waiting == 0 else { return compact() }
        assert(dirty.allSatisfy { lanes[Int($0)].list.isEmpty }, "a list was not taken")
        dirty.removeAll(keepingCapacity: true)
        flushed = 0
        tree.reset()
    }

    /// Under constant load, some connection always waits. This frees the frames once per round through all of them.
    @inlinable mutating func compact() {
        guard flushed >= waiting else { return }
        dirty.removeFirst(flushed)
        flushed = 0
        var lists = dirty.map { lanes[Int($0)].list }
        tree.keep(only: &lists)
        for (slot, list) in zip(dirty, lists) { lanes[Int(slot)].list = list }
    }
}
