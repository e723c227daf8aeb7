/// Why a command did nothing. The messages are Redis's.
package enum CommandError: Error, Equatable, Sendable {
    case wrongType
    case syntax
    case notAnInteger
    case notAFloat
    case noSuchKey
    /// See `EntryLimits.keyBytes`.
    case tooMuchGrowth
    /// The full message, starting with the error code.
    case message(String)
    /// Not an error: there is nothing for the command yet, so it waits (see `Keyspace.block`).
    case blocked

    package var text: String {
        switch self {
        case .wrongType: "WRONGTYPE Operation against a key holding the wrong kind of value"
        case .syntax: "ERR syntax error"
        case .notAnInteger: "ERR value is not an integer or out of range"
        case .notAFloat: "ERR value is not a valid float"
        case .noSuchKey: "ERR no such key"
        case .tooMuchGrowth:
            "OOM command not allowed: the keys would outgrow the free memory of the node that owns them. Write less at "
                + "a time, delete keys, or add memory"
        case .message(let text): text
        case .blocked: "ERR the command waits"
        }
    }
}
