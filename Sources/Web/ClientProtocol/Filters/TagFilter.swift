import JSON

/// A message's tags, in the form that filters look them up in.
package struct MessageTags: Sendable {
    fileprivate let values: [[UInt8]: [UInt8]]

    /// - Parameter object: a JSON object of strings, or empty.
    package init(_ object: ArraySlice<UInt8>) {
        var values: [[UInt8]: [UInt8]] = [:]
        if !object.isEmpty { for (key, value) in MessageWriter.members(of: object) { values[key] = value } }
        self.values = values
    }
}

/// Selects messages by their tags: Centrifugo's `tf`. Filters are equal if they have the same tree, in whichever
/// format they arrived.
package struct TagFilter: Hashable, Sendable {
    /// The largest filter as it is sent.
    package static let maxBytes = 8192
    package static let maxDepth = 16
    package static let maxCost = 256

    private indirect enum Node: Hashable, Sendable {
        case every([Node])
        case either([Node])
        case negation(Node)
        case tag([UInt8], Condition)
    }

    private enum Condition: Hashable, Sendable {
        case exists
        /// A missing tag counts as empty.
        case among([[UInt8]])
        case starts([UInt8])
        case ends([UInt8])
        case contains(Needle)
        /// The results of `DecimalText.compare` that match. Nothing matches a limit that is not a number.
        case compares(DecimalText?, ClosedRange<Int>)
    }

    private let root: Node
    /// A bound on the work for one message, in comparisons.
    package let cost: Int

    /// Refuses what Centrifugo refuses, and what exceeds the limits.
    init(_ tree: FilterNode) throws(ClientError) {
        var cost = 0
        root = try TagFilter.compile(tree, depth: 1, cost: &cost)
        self.cost = cost
        guard cost <= TagFilter.maxCost else {
            throw TagFilter.refusal("too long: it counts as \(cost) comparisons, and the limit is \(TagFilter.maxCost)")
        }
    }

    private init(root: Node, cost: Int) { (self.root, self.cost) = (root, cost) }

    /// The filter that passes what both pass. Nil stands for one that passes everything.
    package static func both(_ one: TagFilter?, _ other: TagFilter?) -> TagFilter? {
        guard let one, let other, one != other else { return one ?? other }
        return TagFilter(root: .every([one.root, other.root]), cost: one.cost + other.cost)
    }

    static func refusal(_ reason: String) -> ClientError { ClientError(code: 107, message: "bad filter: " + reason) }

    private static func compile(_ node: FilterNode, depth: Int, cost: inout Int) throws(ClientError) -> Node {
        guard depth <= maxDepth else { throw refusal("too deep: the limit is \(maxDepth) levels") }
        cost += 1
        let operation = String(decoding: node.operation, as: UTF8.self)
        guard !operation.isEmpty else { return try comparison(node, cost: &cost) }
        guard ["and", "or", "not"].contains(operation) else { throw refusal("op must be and, or, not, or left out") }
        var children: [Node] = []
        for child in node.children { children.append(try compile(child, depth: depth + 1, cost: &cost)) }
        if operation == "not" {
            guard children.count == 1 else { throw refusal("not needs exactly one node") }
            return .negation(children[0])
        }
        guard !children.isEmpty else { throw refusal("\(operation) needs at least one node") }
        return operation == "and" ? .every(children) : .either(children)
    }

    private static func comparison(_ node: FilterNode, cost: inout Int) throws(ClientError) -> Node {
        let name = String(decoding: node.comparison, as: UTF8.self)
        let (key, value) = (Array(node.key), Array(node.value))
        let condition: Condition
        switch name {
        case "ex", "nex": condition = .exists
        case "eq", "neq": condition = .among([value])
        case "in", "nin": condition = .among(node.values.map { Array($0) })
        case "sw": condition = .starts(value)
        case "ew": condition = .ends(value)
        case "ct": condition = .contains(Needle(value))
        case "gt": condition = .compares(DecimalText(value), 1...1)
        case "gte": condition = .compares(DecimalText(value), 0...1)
        case "lt": condition = .compares(DecimalText(value), (-1)...(-1))
        case "lte": condition = .compares(DecimalText(value), (-1)...0)
        default: throw refusal("cmp must be eq, neq, in, nin, ex, nex, sw, ew, ct, gt, gte, lt or lte")
        }
        let takesList = name == "in" || name == "nin"
        let takesValue = !takesList && condition != .exists
        guard value.isEmpty != takesValue, node.values.isEmpty != takesList else {
            let wanted = takesList ? "vals, and no val" : takesValue ? "val, and no vals" : "neither val nor vals"
            throw refusal("\(name) takes \(wanted)")
        }
        guard !key.isEmpty || condition == .exists else { throw refusal("\(name) needs a key") }
        let bytes = node.values.reduce(key.count + value.count) { $0 + $1.count }
        cost += node.values.count + bytes / 64
        if name == "ct" { cost += 15 }
        return ["nex", "neq", "nin"].contains(name) ? .negation(.tag(key, condition)) : .tag(key, condition)
    }

    // MARK: Matching

    package func matches(_ tags: MessageTags) -> Bool { TagFilter.matches(root, tags) }

    private static func matches(_ node: Node, _ tags: MessageTags) -> Bool {
        switch node {
        case .every(let nodes): return nodes.allSatisfy { matches($0, tags) }
        case .either(let nodes): return nodes.contains { matches($0, tags) }
        case .negation(let inner): return !matches(inner, tags)
        case .tag(let key, let condition): return holds(condition, for: tags.values[key])
        }
    }

    private static func holds(_ condition: Condition, for tag: [UInt8]?) -> Bool {
        // Only a list can have the empty value, so no other comparison holds for a missing tag.
        let text = tag ?? []
        switch condition {
        case .exists: return tag != nil
        case .among(let values): return values.contains(text)
        case .starts(let value): return text.starts(with: value)
        case .ends(let value): return text.suffix(value.count).elementsEqual(value)
        case .contains(let needle): return needle.occurs(in: text)
        case .compares(let limit, let results):
            guard let limit, let number = DecimalText(text) else { return false }
            return results.contains(number.compare(to: limit))
        }
    }
}

extension TagFilter: CustomStringConvertible {
    /// The filter with the operators of `tf`, such as `"kind" eq "alert" and not ("muted" ex)`.
    package var description: String { TagFilter.text(of: root) }

    private static func text(of node: Node) -> String {
        func operand(_ node: Node) -> String {
            switch node {
            case .every, .either: "(\(text(of: node)))"
            case .negation, .tag: text(of: node)
            }
        }
        return switch node {
        case .every(let nodes): nodes.map(operand).joined(separator: " and ")
        case .either(let nodes): nodes.map(operand).joined(separator: " or ")
        case .negation(let inner): "not (\(text(of: inner)))"
        case .tag(let key, let condition): "\(quoted(key)) \(text(of: condition))"
        }
    }

    private static func text(of condition: Condition) -> String {
        switch condition {
        case .exists: return "ex"
        case .among(let values) where values.count == 1: return "eq \(quoted(values[0]))"
        case .among(let values): return "in [\(values.map(quoted).joined(separator: ", "))]"
        case .starts(let value): return "sw \(quoted(value))"
        case .ends(let value): return "ew \(quoted(value))"
        case .contains(let needle): return "ct \(quoted(needle.bytes))"
        case .compares(let limit, let results):
            let name = (results.contains(1) ? "gt" : "lt") + (results.contains(0) ? "e" : "")
            return "\(name) \(limit?.text ?? "(not a number)")"
        }
    }

    private static func quoted(_ bytes: [UInt8]) -> String { "\(json: String(decoding: bytes, as: UTF8.self))" }
}

/// A text to search for, in linear time (Knuth, Morris and Pratt).
private struct Needle: Hashable, Sendable {
    let bytes: [UInt8]
    /// For each prefix, the length of the longest shorter one that it ends with.
    private var borders: [Int]

    init(_ bytes: [UInt8]) {
        self.bytes = bytes
        borders = [0]
        for byte in bytes.dropFirst() {
            let border = extend(borders[borders.count - 1], by: byte)
            borders.append(border)
        }
    }

    private func extend(_ matched: Int, by byte: UInt8) -> Int {
        var matched = matched
        while matched > 0, bytes[matched] != byte { matched = borders[matched - 1] }
        return bytes[matched] == byte ? matched + 1 : 0
    }

    /// The needle must not be empty.
    func occurs(in text: [UInt8]) -> Bool {
        var matched = 0
        for byte in text {
            matched = extend(matched, by: byte)
            if matched == bytes.count { return true }
        }
        return false
    }
}
