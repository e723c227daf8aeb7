import RESP

/// The channels and patterns that this node subscribes to, and whether the server has confirmed them.
///
/// Entries keep their slots, so that the order of the commands does not depend on a hash table.
package struct SubscriptionRegistry: Sendable {
    package enum Kind: Sendable {
        case channel, pattern
    }

    private struct Row: Sendable {
        var kind: Kind
        var name: [UInt8]
        var isAcknowledged = false
    }

    /// The maximum number of names in one SUBSCRIBE. The server answers each name, and can handle other traffic between
    /// two commands.
    static let batch = 512

    private var rows: [Row?] = []
    private var free: [Int] = []
    private var channels: [[UInt8]: Int] = [:]
    private var patterns: [[UInt8]: Int] = [:]
    private var pending = 0

    package init() {}

    package var count: Int { channels.count + patterns.count }
    /// All subscriptions are confirmed.
    package var isComplete: Bool { pending == 0 }

    /// Adds a subscription. Returns the command to send, or nil if there is such a subscription already.
    package mutating func want(_ kind: Kind, _ name: [UInt8]) -> RESPCommand? {
        guard row(kind, name) == nil else { return nil }
        let index: Int
        if let spare = free.popLast() {
            index = spare
            rows[index] = Row(kind: kind, name: name)
        } else {
            index = rows.count
            rows.append(Row(kind: kind, name: name))
        }
        if kind == .channel { channels[name] = index } else { patterns[name] = index }
        pending += 1
        return RESPCommand(kind == .channel ? "SUBSCRIBE" : "PSUBSCRIBE", RESPArgument(name))
    }

    /// Removes a subscription. Returns the command to send, or nil if there was none.
    package mutating func drop(_ kind: Kind, _ name: [UInt8]) -> RESPCommand? {
        guard let index = row(kind, name) else { return nil }
        if rows[index]?.isAcknowledged == false { pending -= 1 }
        rows[index] = nil
        free.append(index)
        if kind == .channel { channels[name] = nil } else { patterns[name] = nil }
        return RESPCommand(kind == .channel ? "UNSUBSCRIBE" : "PUNSUBSCRIBE", RESPArgument(name))
    }

    /// The server has confirmed a subscription. Returns false if it is not in the table, or was confirmed before.
    package mutating func acknowledged(_ kind: Kind, _ name: [UInt8]) -> Bool {
        guard let index = row(kind, name), rows[index]?.isAcknowledged == false else { return false }
        rows[index]?.isAcknowledged = true
        pending -= 1
        return true
    }

    package func isAcknowledged(_ kind: Kind, _ name: [UInt8]) -> Bool {
        row(kind, name).flatMap { rows[$0]?.isAcknowledged } ?? false
    }

    /// Returns the commands that restore all subscriptions on a new connection, in batches.
    package mutating func restore() -> [RESPCommand] {
        pending = 0
        var names: [Kind: [RESPArgument]] = [.channel: [], .pattern: []]
        for index in rows.indices {
            guard let row = rows[index] else { continue }
            rows[index]?.isAcknowledged = false
            pending += 1
            names[row.kind]?.append(RESPArgument(row.name))
        }
        var commands: [RESPCommand] = []
        for (kind, name) in [(Kind.channel, "SUBSCRIBE"), (.pattern, "PSUBSCRIBE")] {
            var rest = (names[kind] ?? [])[...]
            while !rest.isEmpty {
                commands.append(RESPCommand([RESPArgument(name)] + rest.prefix(SubscriptionRegistry.batch)))
                rest = rest.dropFirst(SubscriptionRegistry.batch)
            }
        }
        return commands
    }

    private func row(_ kind: Kind, _ name: [UInt8]) -> Int? {
        kind == .channel ? channels[name] : patterns[name]
    }
}
