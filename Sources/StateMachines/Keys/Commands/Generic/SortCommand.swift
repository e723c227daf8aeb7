import Primitives
import RESP

/// SORT and SORT_RO. Source: https://redis.io/docs/latest/commands/sort/
///
/// Redis does not define the order of elements with equal keys (ALPHA with BY). Here, they keep the order that they
/// had. ALPHA compares bytes, as Redis does in the C locale.
extension Keyspace {
    mutating func sort(_ call: Call, isReadOnly: Bool, _ reply: inout RESPWriter) throws(CommandError) {
        var options = try SortOptions(call, isReadOnly: isReadOnly)
        let value = lookUp(call.database, call[1])
        guard var elements = value == nil ? [] : value?.sortable else { throw .wrongType }
        if value?.typeName == "set", !options.isSorting, options.target != nil || call.isFromScript {
            // A stored result, and what a script does, must not depend on the order of a hash table.
            options.isSorting = true
            options.isAlpha = true
            options.by = nil
        }
        if options.isSorting {
            elements = try sorted(elements, options, call.database)
        } else if options.isDescending, !(value?.typeName == "set") {
            elements.reverse()
        }

        let start = Int(max(0, min(options.start, Int64(elements.count))))
        let count = options.count < 0 ? Int64(elements.count) : min(options.count, Int64(elements.count))
        let picked = elements[start..<min(elements.count, start + Int(count))]
        let patterns = options.get.isEmpty ? [[UInt8(ascii: "#")]] : options.get
        guard let target = options.target else {
            reply.array(picked.count * patterns.count)
            for element in picked {
                for pattern in patterns {
                    if let row = lookUp(pattern, element, call.database) { reply.bulk(row) } else { reply.null() }
                }
                guard reply.admits(0), !reply.isOverflowed else { return }
            }
            return
        }
        if picked.isEmpty {
            deleteIfLive(call.database, target)
        } else {
            var list = ListValue(seed: SplitMix64.mix(seed ^ version &+ 1))
            var bytes = 0
            for element in picked {
                for pattern in patterns {
                    let row = lookUp(pattern, element, call.database) ?? []
                    bytes += row.count + 2
                    try checkGrowth(by: bytes)
                    list.push(row, .tail)
                }
            }
            store(call.database, target, list.wrapped)
            notify(.list, "sortstore", call.database, target)
        }
        reply.integer(picked.count * patterns.count)
    }

    private mutating func sorted(
        _ elements: [[UInt8]],
        _ options: SortOptions,
        _ database: Int
    ) throws(CommandError) -> [[UInt8]] {
        var rows: [SortRow] = []
        rows.reserveCapacity(elements.count)
        for (place, element) in elements.enumerated() {
            var row = SortRow(element: element, place: place)
            let key = options.by.map { lookUp($0, element, database) } ?? element
            if options.isAlpha {
                row.text = key
            } else if let key {
                guard let score = SortRow.score(key) else {
                    throw .message("ERR One or more scores can't be converted into double")
                }
                row.score = score
            }
            rows.append(row)
        }
        let (isAlpha, isDescending) = (options.isAlpha, options.isDescending)
        rows.sort { a, b in
            let order = isAlpha ? SortRow.compare(a.text, b.text) : SortRow.compareScores(a, b)
            return order == 0 ? a.place < b.place : (order < 0) != isDescending
        }
        return rows.map(\.element)
    }

    /// Returns what BY or GET refers to for an element: `#` is the element itself, `key_*` a string, and `key_*->field`
    /// a field of a hash.
    private mutating func lookUp(_ pattern: [UInt8], _ element: [UInt8], _ database: Int) -> [UInt8]? {
        if pattern == [UInt8(ascii: "#")] { return element }
        guard let star = pattern.firstIndex(of: UInt8(ascii: "*")) else { return nil }
        var suffix = pattern[(star + 1)...]
        var field: ArraySlice<UInt8>?
        let arrow = suffix.indices.first {
            suffix[$0] == UInt8(ascii: "-") && $0 + 1 < suffix.endIndex && suffix[$0 + 1] == UInt8(ascii: ">")
        }
        if let arrow, arrow + 2 < suffix.endIndex {
            field = suffix[(arrow + 2)...]
            suffix = suffix[..<arrow]
        }
        let value = lookUp(database, pattern[..<star] + element + suffix)
        guard let field else { return value?.stringBytes }
        guard let hash = value.flatMap(HashValue.unwrap) else { return nil }
        return LiveHash(hash, now: now)[Array(field)]
    }
}

extension Value {
    /// The elements that SORT sorts, in their original order. Nil for other types.
    fileprivate var sortable: [[UInt8]]? {
        ListValue.unwrap(self)?.elements ?? SetValue.unwrap(self)?.all ?? SortedSetValue.unwrap(self)?.all.map(\.member)
    }
}

private struct SortRow {
    var element: [UInt8]
    var place: Int
    var score = 0.0
    /// Nil if BY refers to a key that does not exist.
    var text: [UInt8]?

    /// Parses a number like strtod: an empty string is 0, and leading whitespace is skipped.
    static func score(_ text: [UInt8]) -> Double? {
        let number = text.drop { $0 == 32 || ($0 >= 9 && $0 <= 13) }
        return text.isEmpty ? 0 : Decimal.double(number)
    }

    static func compareScores(_ a: SortRow, _ b: SortRow) -> Int {
        if a.score != b.score { return a.score < b.score ? -1 : 1 }
        return compare(a.element, b.element)
    }

    static func compare(_ a: [UInt8]?, _ b: [UInt8]?) -> Int {
        guard let a, let b else { return a == b ? 0 : a == nil ? -1 : 1 }
        return a == b ? 0 : a.lexicographicallyPrecedes(b) ? -1 : 1
    }
}

package struct SortOptions {
    var isDescending = false
    var isAlpha = false
    var start: Int64 = 0
    /// Negative: all.
    var count: Int64 = -1
    var target: [UInt8]?
    var by: [UInt8]?
    /// False if BY does not depend on the element. The elements then keep their original order.
    var isSorting = true
    var get: [[UInt8]] = []

    /// The notes in COMMAND about keys that no specification can find.
    static let patternNote = """
        For the optional BY/GET keyword. It is marked 'unknown' because the key names derive from the content of the \
        key we sort
        """
    static let storeNote = """
        For the optional STORE keyword. It is marked 'unknown' because the keyword can appear anywhere in the argument \
        array
        """

    /// Adds the key of STORE, which may be anywhere. The last one counts (db.c: sortGetKeys).
    static func addStoreKey(_ arguments: [[UInt8]], _ found: inout [KeyPosition]) {
        var target: Int?
        var index = 2
        while index < arguments.count {
            let word = arguments[index]
            if Call.equals(word, "limit") {
                index += 2
            } else if Call.equals(word, "get") || Call.equals(word, "by") {
                index += 1
            } else if Call.equals(word, "store"), index + 1 < arguments.count {
                target = index + 1
                index += 1
            }
            index += 1
        }
        if let target { found.append(KeyPosition(index: target, flags: [.ow, .update])) }
    }

    /// With BY and GET, SORT reads keys that no argument names. Returns the error for a user who may not read every
    /// key, or nil.
    package static func refusal(_ arguments: [[UInt8]]) -> String? {
        var place = 2
        while place + 1 < arguments.count {
            let (word, value) = (arguments[place], arguments[place + 1])
            if Call.equals(word, "by"), value.contains(UInt8(ascii: "*")) {
                return "BY option of SORT denied due to insufficient ACL permissions."
            }
            if Call.equals(word, "get") { return "GET option of SORT denied due to insufficient ACL permissions." }
            let hasValue = Call.equals(word, "by") || Call.equals(word, "store")
            place += Call.equals(word, "limit") ? 3 : hasValue ? 2 : 1
        }
        return nil
    }

    init(_ call: Call, isReadOnly: Bool) throws(CommandError) {
        var index = 2
        while index < call.count {
            let left = call.count - index - 1
            if call.isWord(index, "asc") {
                isDescending = false
            } else if call.isWord(index, "desc") {
                isDescending = true
            } else if call.isWord(index, "alpha") {
                isAlpha = true
            } else if call.isWord(index, "limit"), left >= 2 {
                start = try call.integer(index + 1)
                count = try call.integer(index + 2)
                index += 2
            } else if !isReadOnly, call.isWord(index, "store"), left >= 1 {
                target = call[index + 1].owned
                index += 1
            } else if call.isWord(index, "by"), left >= 1 {
                by = call[index + 1].owned
                if !call[index + 1].contains(UInt8(ascii: "*")) { isSorting = false }
                index += 1
            } else if call.isWord(index, "get"), left >= 1 {
                get.append(call[index + 1].owned)
                index += 1
            } else {
                throw .syntax
            }
            index += 1
        }
    }
}
