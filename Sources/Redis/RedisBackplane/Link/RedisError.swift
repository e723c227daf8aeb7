import RESP

/// One reply per command.
package typealias RedisResult = Result<[RESPValue], RedisError>

/// Why Redis has not executed a command.
package enum RedisError: Error, Equatable, Sendable, CustomStringConvertible {
    case connect(String)
    /// There was no answer in time. The command may have been executed.
    case timeout
    case closed(String)
    /// The server's error message during the handshake.
    case refused(String)
    /// No connection became free in time, or too many requests were waiting.
    case exhausted
    /// The command could block a connection that is shared with others.
    case blocking(String)
    /// The command was not sent, because the circuit breaker is open.
    case unavailable(String)
    /// The servers are not what `redis.topology` says.
    case topology(String)

    package var description: String {
        switch self {
        case .connect(let reason): "cannot connect to Redis: \(reason)"
        case .timeout: "Redis did not answer in time"
        case .closed(let reason): "the connection to Redis ended: \(reason)"
        case .refused(let reason): "Redis refused: \(reason)"
        case .exhausted: "no connection to Redis became free in time"
        case .blocking(let name): "\(name) would block a shared pool connection"
        case .topology(let reason): reason
        case .unavailable(let reason): "Redis is not available: \(reason)"
        }
    }
}
