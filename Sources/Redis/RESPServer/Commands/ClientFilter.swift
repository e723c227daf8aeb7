import Keys
import Primitives

/// The clients that CLIENT LIST and CLIENT KILL select: those that meet all conditions.
struct ClientFilter: Sendable {
    enum Condition: Sendable {
        case ids(Set<UInt64>)
        case type(String)
        case address(String)
        case localAddress(String)
        case ip(String)
        case user([UInt8])
        case name([UInt8])
        case libraryName([UInt8])
        case libraryVersion([UInt8])
        case database(Int64)
        case flags(String)
        /// At least this many seconds. The option for the age is called MAXAGE.
        case age(Int64)
        case idle(Int64)
    }

    private var conditions: [(condition: Condition, isNegated: Bool)] = []

    init(address: String) { conditions = [(.address(address), false)] }

    /// Reads the options that follow the subcommand. CLIENT KILL skips the caller unless SKIPME says otherwise.
    init(_ call: Call, caller: UInt64, isUser: ([UInt8]) -> Bool) throws(CommandError) {
        let isKill = call.isWord(1, "kill")
        var skipsCaller = isKill
        var index = 2
        while index < call.count {
            guard index + 1 < call.count else { throw .syntax }
            let option = word(call[index].owned)
            let isNegated = option.hasPrefix("not-")
            var end = index + 2
            switch option {
            case "skipme":
                skipsCaller = call.isWord(index + 1, "yes")
                guard skipsCaller || call.isWord(index + 1, "no") else { throw .syntax }
            case "id", "not-id":
                while end < call.count, Decimal.integer(call[end]) != nil { end += 1 }
                let ids = call.arguments[index + 1..<end].map { UInt64(clamping: Decimal.integer($0) ?? 0) }
                guard !ids.contains(0) else {
                    throw .message(isKill ? "ERR client-id should be greater than 0" : "ERR Invalid client ID")
                }
                conditions.append((.ids(Set(ids)), isNegated))
            default:
                conditions.append(
                    (try Condition(option.dropFirst(isNegated ? 4 : 0), call[index + 1].owned, isUser), isNegated)
                )
            }
            index = end
        }
        if skipsCaller { conditions.append((.ids([caller]), true)) }
    }

    func matches(_ meets: (Condition) -> Bool) -> Bool { conditions.allSatisfy { meets($0.condition) != $0.isNegated } }
}

extension ClientFilter.Condition {
    fileprivate init(_ option: Substring, _ value: [UInt8], _ isUser: ([UInt8]) -> Bool) throws(CommandError) {
        let text = String(decoding: value, as: UTF8.self)
        switch option {
        case "type":
            guard ["normal", "pubsub", "master", "primary", "replica", "slave"].contains(word(value)) else {
                throw .message("ERR Unknown client type '\(text)'")
            }
            self = .type(word(value))
        case "addr": self = .address(text)
        case "laddr": self = .localAddress(text)
        case "ip": self = .ip(text)
        case "user":
            guard isUser(value) else { throw .message("ERR No such user '\(text)'") }
            self = .user(value)
        case "name": self = .name(value)
        case "lib-name": self = .libraryName(value)
        case "lib-ver": self = .libraryVersion(value)
        case "db":
            guard let number = Decimal.integer(value), number >= 0, number < Keyspace.databaseCount else {
                throw .message("ERR DB number should be between 0 and \(Keyspace.databaseCount - 1)")
            }
            self = .database(number)
        case "flags":
            guard text.allSatisfy({ "OSMPxbtRBdcuAUreTIN".contains($0) }) else {
                throw .message("ERR Unknown flags found in the provided filter: \(text)")
            }
            self = .flags(text)
        case "maxage", "idle":
            guard let seconds = Decimal.integer(value) else {
                throw .message("ERR \(option) is not an integer or out of range")
            }
            guard seconds > 0 else { throw .message("ERR \(option) should be greater than 0") }
            self = option == "idle" ? .idle(seconds) : .age(seconds)
        default: throw .syntax
        }
    }
}
