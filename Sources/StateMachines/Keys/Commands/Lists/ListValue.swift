import DequeModule
import Primitives

/// A list: listpacks of about 2 KiB in a row, like Redis's quicklist. A small list is one listpack.
///
/// Where one node ends and the next begins is not in snapshots, so nothing that a client can see may depend on it.
package struct ListValue: ContainerValue {
    /// A push at the head moves the bytes of a node, so nodes are smaller than Redis's.
    private static let nodeBytes = 2048
    private static let nodeElements = 256
    /// In a long list, pushes at the head gather in a node of this size, which joins the next one when it is full. Of a
    /// thousand queues, only these bytes then have to stay in the processor's cache.
    private static let headBytes = 256

    /// No node is empty, except the only one of an empty list.
    private var head: Listpack
    private var others: Deque<Listpack> = []
    package private(set) var count = 0
    /// The size of all elements, in bytes.
    private(set) var payload = 0

    package init(seed: UInt64) { head = Listpack(.list) }

    init(_ elements: [[UInt8]]) {
        self.init(seed: 0)
        for element in elements { push(element, .tail) }
    }

    package init?(_ packed: PackedBytes) {
        guard packed.kind == .list else { return nil }
        head = Listpack(packed)
        count = head.count
        payload = head.payload
    }

    package var packedBytes: PackedBytes? { isOneNode ? head.bytes : nil }
    package static func box(in value: Value) -> Boxed<ListValue>? {
        if case .list(let held) = value { held } else { nil }
    }
    package static func value(of box: Boxed<ListValue>) -> Value { .list(box) }

    package var isEmpty: Bool { count == 0 }
    package var byteEstimate: Int { payload + count * 40 + 64 }

    package var footprint: Int {
        let size = payload + count
        let nodes = min(count, max(size / ListValue.nodeBytes, count / ListValue.nodeElements))
        guard nodes > 0 else { return PackedBytes.footprint(size) }
        return size + (nodes + 1) * (PackedBytes.header + MemoryCosts.allocation) + 2 * MemoryCosts.allocation
    }

    /// The encoding that `OBJECT ENCODING` reports, as in Redis 7.2: whether one of its nodes would hold the list.
    package func encoding(_ configuration: KeyspaceConfiguration, level: UInt16) -> String {
        let bound = configuration.listMaxListpackSize
        if bound >= 0, level >= FeatureLevel.redis8Commands {
            // A listpack takes at least one element, and at most 8 KiB.
            return count <= max(1, bound) && payload + 2 * count <= 8192 ? "listpack" : "quicklist"
        }
        if bound >= 0 { return count <= bound ? "listpack" : "quicklist" }
        return payload + 2 * count <= 2048 << min(-bound, 5) ? "listpack" : "quicklist"
    }

    enum End: Sendable {
        case head
        case tail

        var pushEvent: String { self == .head ? "lpush" : "rpush" }
        var popEvent: String { self == .head ? "lpop" : "rpop" }
    }

    // MARK: Nodes

    private subscript(node node: Int) -> Listpack {
        @inline(__always) _read { if node == 0 { yield head } else { yield others[node - 1] } }
        @inline(__always) _modify { if node == 0 { yield &head } else { yield &others[node - 1] } }
    }

    /// Does not look at `others`, whose memory is often not in a cache.
    private var isOneNode: Bool { head.count == count }

    private func node(at end: End) -> Int { end == .head ? 0 : others.count }

    /// Finds a position below `count`, from the nearer end.
    private func locate(_ place: Int) -> (node: Int, index: Int) {
        if place < head.count { return (0, place) }
        var (node, index) = (0, place)
        if place < count / 2 {
            while index >= self[node: node].count {
                index -= self[node: node].count
                node += 1
            }
        } else {
            (node, index) = (others.count + 1, place - count)
            while index < 0 {
                node -= 1
                index += self[node: node].count
            }
        }
        return (node, index)
    }

    @inline(__always)
    private mutating func change(_ node: Int, _ body: (inout Listpack) -> Void) {
        func measured(_ elements: inout Listpack) -> (count: Int, payload: Int) {
            let before = (elements.count, elements.payload)
            body(&elements)
            return (elements.count - before.0, elements.payload - before.1)
        }
        let growth = measured(&self[node: node])
        count += growth.count
        payload += growth.payload
    }

    private mutating func dropIfEmpty(_ node: Int) {
        guard self[node: node].count == 0, !others.isEmpty else { return }
        if node == 0 { head = others.removeFirst() } else { others.remove(at: node - 1) }
    }

    /// Divides a node that has grown in its middle.
    private mutating func divideIfLarge(_ node: Int) {
        let count = self[node: node].count
        guard count > 1, self[node: node].bytes.size > 2 * ListValue.nodeBytes else { return }
        var upper = Listpack(.list)
        upper.append(count / 2..<count, of: self[node: node])
        self[node: node].remove(count / 2..<count)
        others.insert(upper, at: node)
    }

    /// Removes the empty ones among these nodes, and joins neighbours that together fill half a node at most.
    private mutating func join(_ nodes: ClosedRange<Int>) {
        var joined: [Listpack] = []
        for node in nodes where self[node: node].count > 0 {
            var next = self[node: node]
            guard let size = joined.last?.bytes.size, size + next.bytes.size <= ListValue.nodeBytes / 2 else {
                joined.append(next)
                continue
            }
            if next.bytes.width == 1, joined[joined.count - 1].bytes.width == 1 {
                next.prepend(joined.removeLast())
                joined.append(next)
            } else {
                joined[joined.count - 1].append(0..<next.count, of: next)
            }
        }
        others.prepend(head)
        others.replaceSubrange(Range(nodes), with: joined)
        head = others.popFirst() ?? Listpack(.list)
    }

    // MARK: Reading

    subscript(_ place: Int) -> [UInt8] {
        let (node, index) = locate(place)
        return self[node: node][index]
    }

    /// Calls `body` for the elements at these positions, until it returns false.
    func forEach(_ places: Range<Int>, reversed: Bool = false, _ body: (BorrowedBytes) -> Bool) {
        guard !places.isEmpty else { return }
        var (node, first) = locate(reversed ? places.upperBound - 1 : places.lowerBound)
        var left = places.count
        while true {
            let range =
                reversed ? max(0, first + 1 - left)..<first + 1 : first..<min(self[node: node].count, first + left)
            left -= range.count
            guard self[node: node].forEach(range, reversed: reversed, body), left > 0 else { return }
            node += reversed ? -1 : 1
            first = reversed ? self[node: node].count - 1 : 0
        }
    }

    var elements: [[UInt8]] {
        var elements: [[UInt8]] = []
        elements.reserveCapacity(count)
        forEach(0..<count) { element in
            elements.append([UInt8](element))
            return true
        }
        return elements
    }

    /// Calls `body` with the positions of an element among the first `limit` from one end, until it returns false.
    func find(_ element: some ByteString, from end: End, limit: Int, _ body: (_ place: Int) -> Bool) {
        var place = end == .head ? 0 : count - 1
        element.borrow { wanted in
            forEach(end == .head ? 0..<limit : count - limit..<count, reversed: end == .tail) { element in
                defer { place += end == .head ? 1 : -1 }
                return !element.equals(wanted) || body(place)
            }
        }
    }

    /// Converts a client's index to a position. A negative index counts from the end. Returns nil outside of the list.
    func place(of index: Int64) -> Int? {
        let place = index < 0 ? Int64(count) &+ index : index
        return place >= 0 && place < Int64(count) ? Int(place) : nil
    }

    /// Converts a client's range to positions. `start` and `stop` are both included.
    func range(_ start: Int64, _ stop: Int64) -> Range<Int> {
        let length = Int64(count)
        let first = max(0, start < 0 ? length &+ start : start)
        let last = min(length - 1, stop < 0 ? length &+ stop : stop)
        return first <= last ? Int(first)..<(Int(last) + 1) : 0..<0
    }

    // MARK: Mutation

    mutating func push(_ element: [UInt8], _ end: End) { element.borrow { push($0, end) } }

    mutating func push(_ element: BorrowedBytes, _ end: End) {
        if end == .head, !isOneNode, head.bytes.size >= ListValue.headBytes, head.bytes.width == 1 { passHeadOn() }
        let last = node(at: end)
        let (length, size) = (self[node: last].count, self[node: last].bytes.size)
        if length >= ListValue.nodeElements || length > 0 && size + element.count >= ListValue.nodeBytes {
            self[node: last].trim()
            // The next node is probably going to be as large as this one.
            let fresh = Listpack(.list, capacity: max(min(size, ListValue.nodeBytes), element.count + 32))
            if end == .head {
                others.prepend(head)
                head = fresh
            } else {
                others.append(fresh)
            }
        }
        change(node(at: end)) { $0.replace(end == .head ? 0..<0 : $0.count..<$0.count, with: element) }
    }

    /// Moves the elements of the first node into the second, or into a new one. The caller fills the first again.
    private mutating func passHeadOn() {
        let fits =
            others[0].bytes.width == 1 && others[0].bytes.size + head.bytes.size <= ListValue.nodeBytes
            && others[0].count + head.count <= ListValue.nodeElements
        if fits {
            others[0].prepend(head)
            head.remove(0..<head.count)
        } else {
            others[0].trim()
            head.trim()
            others.prepend(head)
            head = Listpack(.list, capacity: ListValue.headBytes * 3 / 2)
        }
    }

    mutating func pop(_ end: End) -> [UInt8]? {
        guard !isEmpty else { return nil }
        let element = self[end == .head ? 0 : count - 1]
        drop(1, end)
        return element
    }

    /// Removes `amount` elements, which must exist.
    mutating func drop(_ amount: Int, _ end: End) {
        precondition(amount <= count)
        let wanted = count - amount
        while count > wanted {
            let node = node(at: end)
            let taken = min(count - wanted, self[node: node].count)
            change(node) { $0.remove(end == .head ? 0..<taken : $0.count - taken..<$0.count) }
            dropIfEmpty(node)
        }
    }

    mutating func replace(at place: Int, with element: BorrowedBytes) {
        let (node, index) = locate(place)
        change(node) { $0.replace(index..<index + 1, with: element) }
        divideIfLarge(node)
    }

    mutating func insert(_ element: BorrowedBytes, at place: Int) {
        guard place < count else { return push(element, .tail) }
        let (node, index) = locate(place)
        change(node) { $0.replace(index..<index, with: element) }
        divideIfLarge(node)
    }

    /// Removes up to `limit` elements that are equal to `element`, beginning at `end`, and returns how many.
    mutating func removeAll(_ element: some ByteString, limit: Int, from end: End) -> Int {
        var removed = 0
        var changed: ClosedRange<Int>?
        var matches: [Int] = []
        // A queue usually removes one element near the given end, so the search stops there.
        for step in 0...others.count {
            let node = end == .head ? step : others.count - step
            let length = self[node: node].count
            var index = end == .head ? 0 : length - 1
            element.borrow { wanted in
                _ = self[node: node].forEach(0..<length, reversed: end == .tail) { element in
                    if element.equals(wanted) { matches.append(index) }
                    index += end == .head ? 1 : -1
                    return removed + matches.count < limit
                }
            }
            guard !matches.isEmpty else { continue }
            if end == .head { matches.reverse() }
            change(node) { for index in matches { $0.remove(index..<index + 1) } }
            changed = min(node, changed?.lowerBound ?? node)...max(node, changed?.upperBound ?? node)
            removed += matches.count
            matches.removeAll(keepingCapacity: true)
            if removed == limit { break }
        }
        if let changed, !others.isEmpty {
            join(max(0, changed.lowerBound - 1)...min(others.count, changed.upperBound + 1))
        }
        return removed
    }

    // MARK: Snapshots

    package func encode(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(count))
        forEach(0..<count) { element in
            writer.writeBytes(element)
            return true
        }
    }

    package init(from reader: inout ByteReader) throws(DecodeError) {
        self.init(seed: 0)
        // An element takes at least one byte.
        for _ in 0..<(try reader.readCount(limit: reader.remaining, "list")) {
            push(try reader.borrowBytes("list element"), .tail)
        }
    }
}
