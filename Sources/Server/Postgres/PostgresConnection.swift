import EventLoops
import Glibc
import PostgresOutbox
import Primitives

/// A connection to a primary server. Its calls block the thread for a bounded time. Discard it after a failure.
package final class PostgresConnection {
    private static let timeout = Interval.seconds(30)
    /// The URL overrides the options before it. None reaches the server as a parameter that PgBouncer would refuse.
    private static let defaults = [
        ("connect_timeout", "5"), ("keepalives_idle", "10"), ("keepalives_interval", "5"), ("keepalives_count", "3"),
        ("tcp_user_timeout", "25000"), ("target_session_attrs", "read-write"), ("fallback_application_name", "vencejo"),
    ]

    private let pq: LibPQ
    private let handle: LibPQ.Handle
    /// Set when a notification arrives.
    var isNotified = false

    /// Uses libpq's blocking call, because only that tries the next of several hosts after `connect_timeout`.
    package init(url: String) throws(OutboxFailure) {
        let pq = try LibPQ.shared.get()
        // libpq's own message would quote the URL.
        guard let parsed = pq.parseOptions(url, nil) else { throw PostgresConnection.malformed }
        pq.freeOptions(parsed)
        let options = PostgresConnection.defaults + [("dbname", url), ("client_encoding", "UTF8")]
        let keys: [LibPQ.Text?] = options.map { UnsafePointer(strdup($0.0)) } + [nil]
        let values: [LibPQ.Text?] = options.map { UnsafePointer(strdup($0.1)) } + [nil]
        defer { for text in keys + values { free(UnsafeMutablePointer(mutating: text)) } }
        guard let handle = pq.connect(keys, values, 1) else { throw OutboxFailure(reason: "out of memory") }
        self.pq = pq
        self.handle = handle
        _ = pq.setNoticeProcessor(handle, { _, _ in }, nil)
        guard pq.status(handle) == 0, pq.setNonblocking(handle, 1) == 0 else {
            let failure = lastFailure
            throw PostgresConnection.mayQuotePassword(failure.reason) ? PostgresConnection.malformed : failure
        }
    }

    deinit { pq.finish(handle) }

    private static let malformed = OutboxFailure(
        reason: "libpq does not accept the url; check its parameters, and percent-encode or quote the password"
    )

    /// After a slip in the URL, or with the syntax of another driver, libpq takes the password for a part of the host,
    /// port, user or database. Its messages quote those.
    static func mayQuotePassword(_ message: String) -> Bool {
        message.contains("://") || message.contains("invalid integer value")
            || message.lowercased().split(separator: " ").contains { word in
                word.contains("=") && [";", "pass", "pwd"].contains { word.contains($0) }
            }
    }

    private var lastFailure: OutboxFailure { failure(pq.errorMessage(handle)) }

    private func failure(_ message: LibPQ.Text) -> OutboxFailure {
        let words = String(cString: message).prefix(500).split(whereSeparator: \.isWhitespace)
        return OutboxFailure(reason: words.joined(separator: " "))
    }

    /// Whether a pooler such as PgBouncer stands in between. It invents the process ID that it announces.
    package func isPooled() throws(OutboxFailure) -> Bool {
        try query("SELECT pg_backend_pid()") != [["\(pq.backendPID(handle))"]]
    }

    /// Runs statements, and returns their rows. NULL is empty.
    @discardableResult
    package func query(_ sql: String) throws(OutboxFailure) -> [[String]] {
        var rows: [[String]] = []
        try run(sql) { rows.append($0.map { String(cString: $0) }) }
        return rows
    }

    /// Sends all statements at once, so that a pooler passes them to one server, which never waits for this client
    /// between them. Returns the number of rows that they have deleted.
    @discardableResult
    func run(_ sql: String, row: ([LibPQ.Text]) -> Void) throws(OutboxFailure) -> Int {
        let deadline = MonotonicClock.now() + PostgresConnection.timeout
        guard pq.sendQuery(handle, sql) == 1 else { throw lastFailure }
        var deleted = 0
        while true {
            while pq.isBusy(handle) == 1 {
                let (unsent, now) = (pq.flush(handle), MonotonicClock.now())
                guard unsent >= 0 else { throw lastFailure }
                guard now < deadline else {
                    // The server's own timeout does not interrupt the conversion of one huge value.
                    throw OutboxFailure(reason: "the server has not answered in time", mayBeCausedByOneRow: true)
                }
                // Flushing may have read the answer.
                guard pq.isBusy(handle) == 1 else { break }
                var watched = pollfd(fd: socket, events: Int16(unsent == 0 ? POLLIN : POLLIN | POLLOUT), revents: 0)
                poll(&watched, 1, Int32((deadline - now).milliseconds) + 1)
                try receive()
            }
            guard let result = pq.nextResult(handle) else { break }
            defer { pq.clear(result) }
            switch pq.resultStatus(result) {
            case 1:  // PGRES_COMMAND_OK
                let words = String(cString: pq.commandStatus(result)).split(separator: " ")
                if words.first == "DELETE" { deleted += words.last.flatMap { Int($0) } ?? 0 }
            case 2:  // PGRES_TUPLES_OK
                let columns = 0..<pq.columnCount(result)
                for index in 0..<pq.rowCount(result) { row(columns.compactMap { pq.value(result, index, $0) }) }
            default:
                // Only the primary message, since the details may quote a row.
                var failure = pq.errorField(result, Int32(UInt8(ascii: "M"))).map(failure) ?? lastFailure
                let code = pq.errorField(result, Int32(UInt8(ascii: "C"))).map { String(cString: $0) }
                failure.mayBeCausedByOneRow = OutboxSQL.codesOfOneRow.contains(code ?? "")
                throw failure
            }
        }
        takeNotifications()
        return deleted
    }

    /// Decodes a value of type bytea.
    func bytes(_ value: LibPQ.Text) -> [UInt8] {
        var count = 0
        guard let start = pq.unescape(value, &count) else { fatalError("out of memory") }
        defer { pq.free(start) }
        return Array(UnsafeRawBufferPointer(start: start, count: count))
    }

    var socket: Int32 { pq.socket(handle) }

    /// Reads what has arrived, without waiting.
    func receive() throws(OutboxFailure) {
        guard pq.consumeInput(handle) == 1 else { throw lastFailure }
        takeNotifications()
    }

    private func takeNotifications() {
        while let notification = pq.nextNotification(handle) {
            pq.free(notification)
            isNotified = true
        }
    }
}
