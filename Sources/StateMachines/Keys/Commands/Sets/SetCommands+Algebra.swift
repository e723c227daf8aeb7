import Primitives
import RESP

/// Union, intersection and difference of sets.
enum SetOperation {
    case union
    case intersection
    case difference
}

extension Keyspace {
    /// Results are gathered in a table, because each insertion would search all of a listpack.
    private var unpacked: PackingLimits { PackingLimits(integers: configuration.setMaxIntsetEntries) }

    mutating func setAlgebra(
        _ call: Call,
        _ operation: SetOperation,
        _ reply: inout RESPWriter
    ) throws(CommandError) {
        let members = try combine(call, operation, call.arguments.part(1...))
        reply.set(members.count)
        for member in members { reply.bulk(member) }
    }

    mutating func setAlgebraStore(
        _ call: Call,
        _ operation: SetOperation,
        _ event: String,
        _ reply: inout RESPWriter
    ) throws(CommandError) {
        if operation == .union { try checkGrowth(byUnionOf: call.arguments.part(2...), in: call.database) }
        let members = try combine(call, operation, call.arguments.part(2...))
        var result = SetValue(seed: containerSeed)
        for member in members { _ = result.insert(member, unpacked) }
        storeResult(call, call[1], result, .set, event)
        reply.integer(members.count)
    }

    /// Returns the members of the result, or at least `limit` of them. The type of every key is checked, even if
    /// the result is known to be empty.
    private mutating func combine(
        _ call: Call,
        _ operation: SetOperation,
        _ names: Arguments,
        limit: Int = .max
    ) throws(CommandError) -> [[UInt8]] {
        var sets: [SetValue?] = []
        for name in names { sets.append(try lookUp(SetValue.self, call.database, name)) }
        switch operation {
        case .union:
            var seen = SetValue(seed: containerSeed)
            for set in sets where seen.count < limit {
                for member in set?.all ?? [] where seen.count < limit { _ = seen.insert(member, unpacked) }
            }
            return seen.all
        case .intersection:
            return Keyspace.intersection(sets, limit: limit)
        case .difference:
            guard let first = sets[0] else { return [] }
            let others = sets.dropFirst().compactMap { $0 }
            return first.all.filter { member in !others.contains { $0.contains(member) } }
        }
    }

    /// A missing set counts as empty. Walks over the smallest set, and looks its members up in the others by increasing
    /// size.
    private static func intersection(_ sets: [SetValue?], limit: Int) -> [[UInt8]] {
        let present = sets.compactMap { $0 }
        guard present.count == sets.count else { return [] }
        let bySize = present.indices.sorted {
            present[$0].count != present[$1].count ? present[$0].count < present[$1].count : $0 < $1
        }
        .map { present[$0] }
        var members: [[UInt8]] = []
        for member in bySize[0].all where bySize.dropFirst().allSatisfy({ $0.contains(member) }) {
            members.append(member)
            if members.count == limit { break }
        }
        return members
    }

    /// SINTERCARD, SUNIONCARD and SDIFFCARD. With `APPROX`, the count is exact too.
    mutating func countMembers(_ call: Call, _ operation: SetOperation, _ reply: inout RESPWriter) throws(CommandError)
    {
        let count = try call.integer(1, in: 1...Int64.max, else: "numkeys should be greater than 0")
        guard count <= call.count - 2 else {
            throw .message("ERR Number of keys can't be greater than number of args")
        }
        var limit: Int64 = 0
        var index = 2 + Int(count)
        while index < call.count {
            if operation == .union, call.isWord(index, "approx") {
                index += 1
                continue
            }
            guard call.isWord(index, "limit"), index + 1 < call.count else { throw .syntax }
            limit = try call.integer(index + 1, in: 0...Int64.max, else: "LIMIT can't be negative")
            index += 2
        }
        let most = limit == 0 ? Int.max : Int(limit)
        reply.integer(
            min(most, try combine(call, operation, call.arguments.part(2..<(2 + Int(count))), limit: most).count)
        )
    }
}
