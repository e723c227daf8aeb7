/// Finds the longest of many prefixes that a name begins with. It is a trie, so the cost of a lookup depends on the
/// length of the match and not on the number of prefixes.
package struct PrefixIndex: Equatable, Sendable {
    private struct Node: Equatable {
        /// The byte that leads here from the parent.
        var byte: UInt8
        /// The position of the prefix that ends here, or -1.
        var match: Int32 = -1
        /// Children are adjacent in `nodes`, sorted by their bytes.
        var children: Range<Int32> = 0..<0
    }

    private var nodes = [Node(byte: 0)]

    /// If a prefix occurs more than once, the first occurrence wins.
    package init(_ prefixes: [[UInt8]]) {
        let sorted = prefixes.indices.sorted { prefixes[$0].lexicographicallyPrecedes(prefixes[$1]) }
        var open = [(node: 0, depth: 0, positions: sorted[...])]
        while let (node, depth, positions) = open.popLast() {
            let ending = positions.prefix { prefixes[$0].count == depth }
            nodes[node].match = Int32(ending.min() ?? -1)
            var rest = positions.dropFirst(ending.count)
            let firstChild = Int32(nodes.count)
            while let byte = rest.first.map({ prefixes[$0][depth] }) {
                let branch = rest.prefix { prefixes[$0][depth] == byte }
                open.append((nodes.count, depth + 1, branch))
                nodes.append(Node(byte: byte))
                rest = rest.dropFirst(branch.count)
            }
            nodes[node].children = firstChild..<Int32(nodes.count)
        }
    }

    /// Returns the position of the longest matching prefix in the list that the index was made from.
    package func longestMatch(of name: ArraySlice<UInt8>) -> Int? {
        // Most nodes have only the default namespace.
        guard nodes.count > 1 else { return nodes[0].match < 0 ? nil : Int(nodes[0].match) }
        let match = name.withUnsafeBytes { name in nodes.withUnsafeBufferPointer { PrefixIndex.walk(name, in: $0) } }
        return match < 0 ? nil : Int(match)
    }

    private static func walk(_ name: UnsafeRawBufferPointer, in nodes: UnsafeBufferPointer<Node>) -> Int32 {
        var node = nodes[0]
        var match = node.match
        for index in 0..<name.count {
            guard let next = child(of: node, name[index], in: nodes) else { break }
            node = next
            if node.match >= 0 { match = node.match }
        }
        return match
    }

    @inline(__always)
    private static func child(of parent: Node, _ byte: UInt8, in nodes: UnsafeBufferPointer<Node>) -> Node? {
        var (low, high) = (Int(parent.children.lowerBound), Int(parent.children.upperBound))
        while low < high {
            let middle = (low &+ high) >> 1
            let node = nodes[middle]
            if node.byte == byte { return node }
            if node.byte < byte { low = middle &+ 1 } else { high = middle }
        }
        return nil
    }
}
