import Keys
import Primitives
import RESP

/// Commands on the whole keyspace, which fan out to several key partitions.
extension CommandContext {
    func runEverywhere(_ row: Int, _ arguments: [[UInt8]]) {
        let name = registry.commands[row].name
        let isReadOnly = !registry.rows[row].traits.contains(.logged)
        if registry.rows[row].flags.contains(.write), listenerRole.master != nil, !listenerRole.listener.proxiesKeys {
            fail(ListenerRole.readOnly)
            return completeCommand()
        }
        let here = listenerRole.partitions
        if name == "scan" { return scan(arguments, here) }
        ask(here, batch(arguments), isReadOnly: isReadOnly) { replies in
            self.combine(name, replies)
            self.completeCommand()
        }
    }

    private func combine(_ name: String, _ replies: [[UInt8]]) {
        if let error = replies.first(where: { $0.first == UInt8(ascii: "-") }) { return reply.raw(error) }
        switch name {
        case "script|exists":
            // A script only counts as loaded if every partition has it, because EVALSHA may go to any of them.
            let rows = replies.map { ($0, ReplyScanner.elements($0) ?? []) }
            let count = rows.map(\.1.count).min() ?? 0
            reply.array(count)
            for index in 0..<count {
                reply.integer(rows.allSatisfy { ReplyScanner.integer(Array($0.0[$0.1[index]])) == 1 } ? 1 : 0)
            }
        case "dbsize": reply.integer(replies.reduce(Int64(0)) { $0 &+ (ReplyScanner.integer($1) ?? 0) })
        case "keys":
            // There may be millions of keys, so they are forwarded without being parsed.
            if replies.count == 1, reply.count == 0 { return reply.buffer = OutputBuffer(replies[0]) }
            reply.buffer.reserve(replies.reduce(32) { $0 + $1.count })
            reply.array(replies.reduce(0) { $0 + $1.withUnsafeBytes { ReplyScanner.elementCount($0, at: 0) } })
            for bytes in replies { reply.raw(bytes.drop { $0 != UInt8(ascii: "\n") }.dropFirst()) }
        case "randomkey":
            var generator = SystemRandomNumberGenerator()
            let found = replies.filter { $0.first == UInt8(ascii: "$") && $0.dropFirst().first != UInt8(ascii: "-") }
            if let chosen = found.randomElement(using: &generator) { reply.raw(chosen) } else { reply.null() }
        default: if let first = replies.first { reply.raw(first) } else { reply.ok() }
        }
    }

    /// Scans one partition after the other. A partition's cursor is a point in the space of hashes whose low 16 bits
    /// are zero. The number of the partition goes there.
    private func scan(_ arguments: [[UInt8]], _ here: [Int]) {
        guard let cursor = Decimal.unsigned(arguments[1]) else {
            fail("ERR invalid cursor")
            return completeCommand()
        }
        let mask: UInt64 = 0xFFFF
        guard let partition = here.first(where: { UInt64($0) >= cursor & mask }) else {
            reply.array(2)
            reply.bulk("0")
            reply.array(0)
            return completeCommand()
        }
        let inner = UInt64(partition) == cursor & mask ? cursor & ~mask : 0
        var asked = arguments
        asked[1] = Array(String(inner).utf8)
        ask([partition], batch(asked), isReadOnly: true) { replies in
            let bytes = replies[0]
            if let parts = ReplyScanner.elements(bytes), parts.count == 2,
                let text = ReplyScanner.bulk(bytes[parts[0]]), let next = UInt64(String(decoding: text, as: UTF8.self))
            {
                let following = here.first { $0 > partition }.map { UInt64($0) } ?? 0
                self.reply.array(2)
                self.reply.bulk(String(next == 0 ? following : next & ~mask | UInt64(partition)))
                self.reply.raw(bytes[parts[1]])
            } else {
                self.reply.raw(bytes)
            }
            self.completeCommand()
        }
    }
}
