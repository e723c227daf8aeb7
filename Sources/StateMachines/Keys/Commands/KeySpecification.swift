import Primitives

/// A key among a command's arguments.
package struct KeyPosition: Sendable {
    package var index: Int
    /// How the command uses the key.
    package var flags: KeySpecification.Flags
}

/// Changes the keys that the specifications have found, according to the command's options.
package typealias KeyAdjustment = @Sendable (_ arguments: [[UInt8]], _ found: inout [KeyPosition]) -> Void

/// Where some of a command's keys are. This is Redis's key specification
/// (https://redis.io/docs/latest/develop/reference/key-specs/).
package struct KeySpecification: Sendable {
    package struct Flags: WordSet {
        package let rawValue: UInt32
        package init(rawValue: UInt32) { self.rawValue = rawValue }

        package static let ro = Flags(rawValue: 1 << 0)
        package static let rw = Flags(rawValue: 1 << 1)
        package static let ow = Flags(rawValue: 1 << 2)
        package static let rm = Flags(rawValue: 1 << 3)
        package static let access = Flags(rawValue: 1 << 4)
        package static let update = Flags(rawValue: 1 << 5)
        package static let insert = Flags(rawValue: 1 << 6)
        package static let delete = Flags(rawValue: 1 << 7)
        package static let notKey = Flags(rawValue: 1 << 8)
        package static let variableFlags = Flags(rawValue: 1 << 9)

        package static let words = [
            "RO", "RW", "OW", "RM", "access", "update", "insert", "delete", "not_key", "variable_flags",
        ]
    }

    package enum Begin: Sendable {
        case index(Int)
        /// The argument after this word. The search for the word begins at `start`.
        case keyword(String, start: Int)
        case unknown
    }

    package enum Find: Sendable {
        /// `last` is relative to the first key or, if it is negative, to the end. With a `limit` above 1, the remaining
        /// arguments are divided into that many equal parts, and the keys are in the first part.
        case range(last: Int, step: Int, limit: Int)
        /// An argument gives the number of keys.
        case count(at: Int, first: Int, step: Int)
        case unknown
    }

    package let flags: Flags
    package let begin: Begin
    package let find: Find
    package let notes: String?

    private init(_ flags: Flags, _ begin: Begin, _ find: Find, _ notes: String? = nil) {
        self.flags = flags
        self.begin = begin
        self.find = find
        self.notes = notes
    }

    /// One key.
    package static func key(_ flags: Flags, at index: Int = 1, notes: String? = nil) -> KeySpecification {
        KeySpecification(flags, .index(index), .range(last: 0, step: 1, limit: 0), notes)
    }

    /// Every argument up to the last one, or every `step`th.
    package static func keys(
        _ flags: Flags,
        at index: Int = 1,
        last: Int = -1,
        step: Int = 1,
        notes: String? = nil
    ) -> KeySpecification {
        KeySpecification(flags, .index(index), .range(last: last, step: step, limit: 0), notes)
    }

    /// A number, followed by that many keys at every `step`th argument.
    package static func counted(_ flags: Flags, at index: Int, step: Int = 1, notes: String? = nil) -> KeySpecification
    {
        KeySpecification(flags, .index(index), .count(at: 0, first: 1, step: step), notes)
    }

    /// One key after a word.
    package static func key(_ flags: Flags, after word: String, from start: Int) -> KeySpecification {
        KeySpecification(flags, .keyword(word, start: start), .range(last: 0, step: 1, limit: 0))
    }

    /// After the word STREAMS, as many keys as IDs.
    package static func streams(_ flags: Flags, from start: Int) -> KeySpecification {
        KeySpecification(flags, .keyword("STREAMS", start: start), .range(last: -1, step: 1, limit: 2))
    }

    package static func unknown(_ flags: Flags, notes: String) -> KeySpecification {
        KeySpecification(flags, .unknown, .unknown, notes)
    }

    // MARK: Finding

    /// Returns false if the arguments do not match.
    func find(_ arguments: [[UInt8]], _ found: inout [KeyPosition]) -> Bool {
        guard let start = start(arguments) else { return true }
        switch find {
        case .range(let last, let step, let limit):
            guard start < arguments.count else { return false }
            var end = last >= 0 ? start + last : arguments.count + last
            if last < 0, limit > 1 { end = start + (arguments.count - start) / limit + last }
            guard end < arguments.count, end >= start else { return false }
            for index in stride(from: start, through: end, by: step) {
                found.append(KeyPosition(index: index, flags: flags))
            }
        case .count(let at, let first, let step):
            let place = start + at
            guard place < arguments.count, let count = Decimal.integer(arguments[place]), count >= 0,
                count <= Int64(arguments.count), start + first + Int(count) * step <= arguments.count
            else { return false }
            for row in 0..<Int(count) {
                found.append(KeyPosition(index: start + first + row * step, flags: flags))
            }
        case .unknown: break
        }
        return true
    }

    private func start(_ arguments: [[UInt8]]) -> Int? {
        switch begin {
        case .index(let index): return index
        case .keyword(let word, let start):
            let found = arguments.indices.dropFirst(start).first { index in
                arguments[index].count == word.utf8.count
                    && zip(arguments[index], word.utf8).allSatisfy { KeyCommands.lower($0) == KeyCommands.lower($1) }
            }
            return found.map { $0 + 1 }
        case .unknown: return nil
        }
    }

    // MARK: Key ranges for older clients

    /// Returns the first key, the last key and the step, as `COMMAND` reports them to older clients. `isWhole` is true
    /// if they describe all keys (server.c: populateCommandLegacyRangeSpec).
    package static func legacyRange(
        _ keys: [KeySpecification]
    ) -> (first: Int, last: Int, step: Int, isWhole: Bool) {
        var whole: (first: Int, last: Int, step: Int, isWhole: Bool) = (0, 0, 0, true)
        for key in keys {
            guard case .index(let first) = key.begin, case .range(let last, let step, _) = key.find,
                whole.first == 0 || step == 1 && whole.last == first - 1
            else {
                whole.isWhole = false
                continue
            }
            whole = (whole.first == 0 ? first : whole.first, last < 0 ? last : first + last, step, whole.isWhole)
        }
        return whole
    }
}
