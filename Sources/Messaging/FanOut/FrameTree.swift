/// Bytes that are encoded once and written to many connections.
public protocol SharedFrame {
    /// The frame as it goes over the wire.
    var bytes: [UInt8] { get }
}

/// A handle to a list of frames. It is valid until the end of the turn.
public struct FrameList: Equatable, Sendable {
    @usableFromInline let node: Int32

    @inlinable init(node: Int32) { self.node = node }

    /// Returns true if both refer to the same list.
    @inlinable public static func == (left: FrameList, right: FrameList) -> Bool { left.node == right.node }

    /// The list without frames.
    @inlinable public static var empty: FrameList { FrameList(node: 0) }
    /// True if the list has no frames.
    @inlinable public var isEmpty: Bool { node == 0 }
}

/// A `FrameTree`'s record of one list.
@usableFromInline struct FrameNode {
    /// The same list without its last frame.
    @usableFromInline var parent = FrameList.empty
    @usableFromInline var frame: Int32 = -1
    @usableFromInline var count: Int32 = 0
    /// The number of connections with this list.
    @usableFromInline var users: Int32 = 0
    @usableFromInline var bytes = 0
    /// The child that was added last. All recipients of a frame are handled consecutively, so they find it here.
    @usableFromInline var lastFrame: Int32 = -1
    @usableFromInline var lastChild = FrameList.empty
    /// The index of the joined bytes, or -1 if nobody has needed them yet.
    @usableFromInline var joined: Int32 = -1

    @inlinable init() {}
}

/// The frames that wait to be written, and the lists of them that connections get, without an array per connection.
///
/// The lists form a tree: each node is a list of frames, and its parent is the same list without the last frame. A
/// connection only stores the number of its node. If a thousand connections with equal lists get a frame, this costs
/// one new node and a thousand integers, and their bytes are joined only once.
@usableFromInline struct FrameTree<Frame: SharedFrame> {
    @usableFromInline var frames: ContiguousArray<Frame> = []
    @usableFromInline var nodes: ContiguousArray<FrameNode> = [FrameNode()]
    @usableFromInline var joinedLists: ContiguousArray<[UInt8]> = []
    /// The frames of the list that was walked last, newest first. Kept to reuse its allocation.
    @usableFromInline var path: ContiguousArray<Int32> = []

    @inlinable init() {}

    @inlinable subscript(list: FrameList) -> FrameNode { nodes[Int(list.node)] }

    /// Adds a frame, and returns its number in this turn.
    @inlinable mutating func add(_ frame: Frame) -> Int32 {
        frames.append(frame)
        return Int32(frames.count - 1)
    }

    /// Returns the list with `frame` at its end.
    @inlinable @inline(__always)
    mutating func child(of list: FrameList, with frame: Int32) -> FrameList {
        self[list].lastFrame == frame ? self[list].lastChild : makeChild(of: list, with: frame)
    }

    @inlinable mutating func makeChild(of list: FrameList, with frame: Int32) -> FrameList {
        let child = FrameList(node: Int32(nodes.count))
        var node = FrameNode()
        node.parent = list
        node.frame = frame
        node.count = self[list].count + 1
        node.bytes = self[list].bytes + frames[Int(frame)].bytes.count
        nodes.append(node)
        nodes[Int(list.node)].lastFrame = frame
        nodes[Int(list.node)].lastChild = child
        return child
    }

    /// Notes that connections have gone from one list to another.
    @inlinable @inline(__always)
    mutating func move(users: Int32, from old: FrameList, to new: FrameList) {
        // Most connections come from the empty list, whose user count is never read.
        if !old.isEmpty { nodes[Int(old.node)].users -= users }
        nodes[Int(new.node)].users += users
    }

    @inlinable mutating func frames(of list: FrameList) -> [Frame] {
        walk(list)
        return path.reversed().map { frames[Int($0)] }
    }

    @inlinable mutating func append(_ list: FrameList, to bytes: inout [UInt8]) {
        walk(list)
        for frame in path.reversed() { bytes.append(contentsOf: frames[Int(frame)].bytes) }
    }

    @inlinable mutating func joined(_ list: FrameList) -> [UInt8] {
        let node = self[list]
        if node.count == 1 { return frames[Int(node.frame)].bytes }
        if node.joined >= 0 { return joinedLists[Int(node.joined)] }
        var bytes: [UInt8] = []
        bytes.reserveCapacity(node.bytes)
        append(list, to: &bytes)
        nodes[Int(list.node)].joined = Int32(joinedLists.count)
        joinedLists.append(bytes)
        return bytes
    }

    @inlinable mutating func walk(_ list: FrameList) {
        path.removeAll(keepingCapacity: true)
        var current = list
        while !current.isEmpty {
            path.append(self[current].frame)
            current = self[current].parent
        }
    }

    /// Forgets all frames and lists but those that `lists` needs, and gives these their new handles. Each element
    /// counts as one user.
    @inlinable mutating func keep(only lists: inout [FrameList]) {
        var isNeeded = [Bool](repeating: false, count: nodes.count)
        for list in lists { isNeeded[Int(list.node)] = true }
        // Parents come before their children.
        for node in nodes.indices.reversed() where isNeeded[node] { isNeeded[Int(nodes[node].parent.node)] = true }
        var kept = FrameTree()
        var newLists = [FrameList](repeating: .empty, count: nodes.count)
        var newFrames = [Int32](repeating: -1, count: frames.count)
        for node in 1..<nodes.count where isNeeded[node] {
            let frame = Int(nodes[node].frame)
            if newFrames[frame] < 0 { newFrames[frame] = kept.add(frames[frame]) }
            newLists[node] = kept.makeChild(of: newLists[Int(nodes[node].parent.node)], with: newFrames[frame])
        }
        for index in lists.indices where !lists[index].isEmpty {
            lists[index] = newLists[Int(lists[index].node)]
            kept.move(users: 1, from: .empty, to: lists[index])
        }
        self = kept
    }

    /// Forgets all frames and lists.
    @inlinable mutating func reset() {
        guard !frames.isEmpty else { return }
        frames.removeAll(keepingCapacity: frames.count <= 4096)
        nodes.removeAll(keepingCapacity: nodes.count <= 4096)
        if !joinedLists.isEmpty { joinedLists.removeAll(keepingCapacity: true) }
        nodes.append(FrameNode())
    }
}
