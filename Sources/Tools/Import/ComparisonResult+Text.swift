import JSON
import RedisImport

/// How `import` and `export` report a comparison.
extension ComparisonResult {
    /// A key's name in quotes, with control characters escaped.
    static func name(_ key: [UInt8]) -> String { String(decoding: key.prefix(200), as: UTF8.self).debugDescription }

    /// The lines of the summary.
    var lines: [String] {
        var lines = databases.map { database in
            let (old, new) = (database.source, database.target)
            let counts = old == new ? "\(old) keys on both sides" : "\(old) keys in the source, \(new) in the target"
            let isExplained = old != new && differences.isEmpty
            return "database \(database.number): \(counts)\(isExplained ? " (keys are expiring or changing)" : "")"
        }
        if sampled > 0 { lines.append("compared the values and deadlines of \(sampled) keys") }
        return lines + unchecked.map { "not checked: \($0)" } + differences.map { "different: \($0.text)" }
    }

    /// Nil if no difference was found.
    var failure: String? {
        differences.first.map { "the target differs from the source, for example: \($0.text)" }
    }

    /// The member `comparison` of a JSON object, with the comma before it.
    var jsonMember: String {
        let counts = databases.map { #"{"database":\#($0.number),"source":\#($0.source),"target":\#($0.target)}"# }
        let found = differences.map { difference in
            let key = difference.key.map { #","key":\#(json: String(decoding: $0, as: UTF8.self))"# } ?? ""
            return #"{"kind":"\#(difference.kind.rawValue)","database":\#(difference.database)\#(key)}"#
        }
        return #","comparison":{"counts":[\#(counts.joined(separator: ","))],"sampled":\#(sampled),"#
            + #""differences":[\#(found.joined(separator: ","))],"#
            + #""not_checked":[\#(unchecked.map { "\(json: $0)" }.joined(separator: ","))]}"#
    }
}

extension ComparisonResult.Difference {
    fileprivate var text: String {
        let place = "\(key.map { "the key \(ComparisonResult.name($0)) in " } ?? "")database \(database)"
        return switch kind {
        case .missing: "\(place) is missing in the target"
        case .extra: "\(place) exists only in the target"
        case .value: "\(place) has another value in the target"
        case .deadline: "\(place) has another deadline in the target"
        case .count: "\(place) has another number of keys without a deadline in the target"
        }
    }
}
