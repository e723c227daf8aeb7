import Primitives

/// Limits on what a client may send. The names in parentheses are those that `CONFIG` uses.
package struct RESPLimits: Sendable {
    /// The size of one argument in bytes (`proto-max-bulk-len`).
    package var bulk = 64 << 20
    /// The number of arguments of one command.
    package var arguments = 1 << 20
    /// The size of a line in bytes: an inline command or a length (`PROTO_INLINE_MAX_SIZE` in Redis).
    package var line = 64 << 10

    package init() {}

    /// The limits before a client is authenticated (Redis's `authRequired`).
    package static var unauthenticated: RESPLimits {
        var limits = RESPLimits()
        limits.bulk = 16384
        limits.arguments = 10
        return limits
    }
}

/// Why a connection must be closed. `text` is sent to the client first, as an error.
package enum RESPProtocolError: Error, Equatable, Sendable {
    case unbalancedQuotes
    case inlineTooBig
    case multibulkTooBig
    case invalidMultibulkLength
    case invalidBulkLength
    case unauthenticatedMultibulk
    case unauthenticatedBulk
    case expectedDollar(UInt8)
    /// An HTTP request. The connection is closed without an answer, as in Redis, so that a web page cannot make a
    /// browser speak RESP.
    case crossProtocol

    package var text: String? {
        switch self {
        case .unbalancedQuotes: "ERR Protocol error: unbalanced quotes in request"
        case .inlineTooBig: "ERR Protocol error: too big inline request"
        case .multibulkTooBig: "ERR Protocol error: too big mbulk count string"
        case .invalidMultibulkLength: "ERR Protocol error: invalid multibulk length"
        case .invalidBulkLength: "ERR Protocol error: invalid bulk length"
        case .unauthenticatedMultibulk: "ERR Protocol error: unauthenticated multibulk length"
        case .unauthenticatedBulk: "ERR Protocol error: unauthenticated bulk length"
        case .expectedDollar(let byte):
            "ERR Protocol error: expected '$', got '\(byte > 32 && byte < 127 ? String(UnicodeScalar(byte)) : " ")'"
        case .crossProtocol: nil
        }
    }
}

/// Finds commands in the input of a client: arrays of bulk strings, or inline lines.
///
/// The parser does not keep bytes. `parse` gets all input that is not consumed yet. If a command is incomplete, the
/// parser notes how far it got and how many bytes it needs, so that each argument is parsed once, however many packets
/// the command takes.
package struct RESPRequestParser: Sendable {
    /// The arguments of the command that `parse` has found, as ranges of its input.
    package private(set) var arguments: [Range<Int>] = []
    /// The arguments of an inline command without their quotes. They are not a part of the input.
    package private(set) var inline: [UInt8] = []
    /// True if `arguments` are ranges of `inline` and not of the input.
    package private(set) var isInline = false
    /// The number of bytes that are needed before parsing again makes sense.
    private var needed = 0
    /// Where an incomplete command continues, after the ranges in `arguments`. 0 between commands.
    private var resumeAt = 0

    package init() {}

    package enum Outcome: Equatable, Sendable {
        /// A command with its size in bytes. Without arguments, it is an empty line, which is skipped.
        case command(consumed: Int)
        case incomplete
    }

    package mutating func parse(
        _ bytes: UnsafeRawBufferPointer,
        limits: RESPLimits,
        isAuthenticated: Bool = true
    ) throws(RESPProtocolError) -> Outcome {
        guard bytes.count >= needed, !bytes.isEmpty else { return .incomplete }
        let resumed = resumeAt
        needed = 0
        resumeAt = 0
        isInline = bytes[0] != UInt8(ascii: "*")
        if isInline { return try parseInline(bytes, limits) }
        // The last command's ranges are overwritten, because the next one usually has as many.
        var found = 0
        defer { if arguments.count > found { arguments.removeLast(arguments.count - found) } }

        guard let head = RESPRequestParser.number(bytes, from: 1, limits.line) else {
            // The end of the line may still be within the limit. The result must not depend on how the input was split.
            if bytes.count > limits.line + 1 { throw .multibulkTooBig }
            return .incomplete
        }
        guard let count = head.value, count <= limits.arguments else {
            if !isAuthenticated { throw .unauthenticatedMultibulk }
            throw .invalidMultibulkLength
        }
        var position = head.next
        if count <= 0 { return .command(consumed: position) }
        if resumed > 0 { (found, position) = (arguments.count, resumed) }
        RESPRequestParser.readPlainArguments(bytes, upTo: Int(count), limits, &position, &found, into: &arguments)
        while found < count {
            guard position < bytes.count else { return suspend(at: position) }
            guard bytes[position] == UInt8(ascii: "$") else { throw .expectedDollar(bytes[position]) }
            guard let line = RESPRequestParser.number(bytes, from: position + 1, limits.line) else {
                if bytes.count - position > limits.line + 1 { throw .invalidBulkLength }
                return suspend(at: position)
            }
            guard let length = line.value, length >= 0, length <= limits.bulk else {
                if !isAuthenticated { throw .unauthenticatedBulk }
                throw .invalidBulkLength
            }
            let start = line.next
            let stop = start + Int(length)
            guard stop + 2 <= bytes.count else {
                needed = stop + 2
                return suspend(at: position)
            }
            if found < arguments.count { arguments[found] = start..<stop } else { arguments.append(start..<stop) }
            found += 1
            position = stop + 2
        }
        return .command(consumed: position)
    }

    /// Reads the arguments that are complete and well-formed, as far as `arguments` has space for them. It leaves all
    /// others to the loop that knows what to do with them.
    @inline(__always)
    private static func readPlainArguments(
        _ bytes: UnsafeRawBufferPointer,
        upTo count: Int,
        _ limits: RESPLimits,
        _ position: inout Int,
        _ found: inout Int,
        into arguments: inout [Range<Int>]
    ) {
        let missing = min(count, 1024) - arguments.count
        if missing > 0 { arguments.append(contentsOf: repeatElement(0..<0, count: missing)) }
        arguments.withUnsafeMutableBufferPointer { ranges in
            let end = min(count, ranges.count)
            // The shortest argument here has seven bytes, so its first digits need no check of their position.
            while found < end, position &+ 7 <= bytes.count, bytes[position] == UInt8(ascii: "$") {
                var (length, next) = (Int(bytes[position &+ 1]) &- 48, position &+ 2)
                guard length >= 1, length <= 9 else { return }
                while next < position &+ 6, bytes[next] &- 48 <= 9 {
                    (length, next) = (length &* 10 &+ Int(bytes[next] &- 48), next &+ 1)
                }
                let stop = next &+ 2 &+ length
                guard bytes[next] == 13, length <= limits.bulk, next &- position <= limits.line,
                    stop &+ 2 <= bytes.count
                else { return }
                ranges[found] = Range(uncheckedBounds: (next &+ 2, stop))
                (found, position) = (found &+ 1, stop &+ 2)
            }
        }
    }

    private mutating func suspend(at position: Int) -> Outcome {
        resumeAt = position
        return .incomplete
    }

    /// Reads a line with a number. `value` is nil if it is not a valid one, and `next` is where the next line begins.
    /// Returns nil if the line has no end yet.
    @inline(__always)
    private static func number(
        _ bytes: UnsafeRawBufferPointer,
        from start: Int,
        _ limit: Int
    ) -> (value: Int64?, next: Int)? {
        // Nearly all numbers are positive, and have a few digits.
        var (value, position) = (Int64(0), start)
        let stop = min(bytes.count - 2, start + min(9, limit - 1))
        while position < stop, bytes[position] &- 48 <= 9 {
            value = value &* 10 &+ Int64(bytes[position] &- 48)
            position &+= 1
        }
        if position > start, bytes[start] != 48, bytes[position] == 13 { return (value, position + 2) }
        guard let end = lineEnd(bytes, from: start, limit) else { return nil }
        return (Decimal.integer(bytes[start..<end]), end + 2)
    }

    private static func lineEnd(_ bytes: UnsafeRawBufferPointer, from start: Int, _ limit: Int) -> Int? {
        var position = start
        let stop = min(bytes.count - 1, start + limit)
        while position < stop {
            if bytes[position] == 13 { return position }
            position += 1
        }
        return nil
    }

    // MARK: Inline

    private mutating func parseInline(
        _ bytes: UnsafeRawBufferPointer,
        _ limits: RESPLimits
    ) throws(RESPProtocolError) -> Outcome {
        arguments.removeAll(keepingCapacity: true)
        guard let feed = bytes.firstIndex(of: 10) else {
            if bytes.count > limits.line { throw .inlineTooBig }
            return .incomplete
        }
        guard feed <= limits.line else { throw .inlineTooBig }
        let end = feed > 0 && bytes[feed - 1] == 13 ? feed - 1 : feed
        inline.removeAll(keepingCapacity: true)
        var position = 0
        while true {
            while position < end, RESPRequestParser.isBlank(bytes[position]) { position += 1 }
            guard position < end else { break }
            let start = inline.count
            position = try word(UnsafeRawBufferPointer(rebasing: bytes[0..<end]), position)
            arguments.append(start..<inline.count)
        }
        if let first = arguments.first {
            let name = inline[first]
            if name.elementsEqual("POST".utf8) || name.elementsEqual("Host:".utf8) { throw .crossProtocol }
        }
        return .command(consumed: feed + 1)
    }

    /// Appends a word to `inline`. Words are quoted as in redis-cli (sds.c: sdssplitargs).
    private mutating func word(
        _ line: UnsafeRawBufferPointer,
        _ start: Int
    ) throws(RESPProtocolError) -> Int {
        var position = start
        while position < line.count, !RESPRequestParser.isBlank(line[position]) {
            let quote = line[position]
            guard quote == UInt8(ascii: "\"") || quote == UInt8(ascii: "'") else {
                inline.append(quote)
                position += 1
                continue
            }
            position += 1
            while true {
                guard position < line.count else { throw .unbalancedQuotes }
                let byte = line[position]
                if byte == quote { break }
                if byte == UInt8(ascii: "\\"), position + 1 < line.count {
                    position = escape(line, position, quote)
                } else {
                    inline.append(byte)
                    position += 1
                }
            }
            position += 1
            // A closing quote must end the word.
            if position < line.count, !RESPRequestParser.isBlank(line[position]) { throw .unbalancedQuotes }
        }
        return position
    }

    private mutating func escape(_ line: UnsafeRawBufferPointer, _ start: Int, _ quote: UInt8) -> Int {
        let next = line[start + 1]
        guard quote == UInt8(ascii: "\"") else {
            // Between single quotes, only the quote itself can be escaped.
            if next == quote {
                inline.append(quote)
                return start + 2
            }
            inline.append(UInt8(ascii: "\\"))
            return start + 1
        }
        if next == UInt8(ascii: "x"), start + 3 < line.count, let high = Hex.value(line[start + 2]),
            let low = Hex.value(line[start + 3])
        {
            inline.append(high << 4 | low)
            return start + 4
        }
        switch next {
        case UInt8(ascii: "n"): inline.append(10)
        case UInt8(ascii: "r"): inline.append(13)
        case UInt8(ascii: "t"): inline.append(9)
        case UInt8(ascii: "b"): inline.append(8)
        case UInt8(ascii: "a"): inline.append(7)
        default: inline.append(next)
        }
        return start + 2
    }

    private static func isBlank(_ byte: UInt8) -> Bool { byte == 32 || (byte >= 9 && byte <= 13) || byte == 0 }
}
