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
        (self.pq, self.handle) = (pq, handle)
        _ = pq.setNoticeProcessor(handle, { _, _ in }, nil)
        guard pq.status(handle) == 0, pq.setNonblocking(handle, 1) == 0 else {
            // After a slip in the URL, libpq may take the password for a port, a user or a database, and quote it.
            let failure = lastFailure
            let isSuspect = ["password=", "://", "invalid integer value"].contains { failure.reason.contains($0) }
            throw isSuspect ? PostgresConnection.malformed : failure
        }
    }

    deinit { pq.finish(handle) }

    private static let malformed = OutboxFailure(
        reason: "libpq does not accept the url; check its parameters, and percent-encode or quote the password"
    )

    private var lastFailure: OutboxFailure { failure(pq.errorMessage(handle)) }

    private func failure(_ message: LibPQ.Text) -> OutboxFailure {
        let words = String(cString: message).prefix(500).split(whereSeparator: \.isWhitespace)
        return OutboxFailure(reason: words.joined(separator: " "))
    }

    /// Whether a pooler such as PgBouncer stands in between. It invents the process ID that it announces.
    package func isPooled() throws(OutboxFailure) -> Bool {
        try query("SELECT pg_backend_pid()") != [["\(pq.backendPID(handle))"]]
    }

    /// Runs statements, and returns the rows of the last query among them. NULL is empty.
    @discardableResult
    package func query(_ sql: String) throws(OutboxFailure) -> [[String]] {
        try query(sql) { $0.map { String(cString: $0) } }
    }

    /// Sends all statements at once, so that a pooler passes them to one server, which never waits for this client
    /// between them.
    func query<Row>(_ sql: String, row: ([LibPQ.Text]) -> Row) throws(OutboxFailure) -> [Row] {
        let deadline = MonotonicClock.now() + PostgresConnection.timeout
        guard pq.sendQuery(handle, sql) == 1 else { throw lastFailure }
        var rows: [Row] = []
        while true {
            while pq.isBusy(handle) == 1 {
                let (unsent, now) = (pq.flush(handle), MonotonicClock.now())
                guard unsent >= 0 else { throw lastFailure }
                guard now < deadline else { throw OutboxFailure(reason: "the server has not answered in time") }
                // Flushing may have read the answer.
                guard pq.isBusy(handle) == 1 else { break }
                var watched = pollfd(fd: socket, events: Int16(unsent == 0 ? POLLIN : POLLIN | POLLOUT), revents: 0)
                poll(&watched, 1, Int32((deadline - now).milliseconds) + 1)
                try receive()
            }
            guard let result = pq.nextResult(handle) else { break }
            defer { pq.clear(result) }
            switch pq.resultStatus(result) {
            case 1: break  // PGRES_COMMAND_OK
            case 2:  // PGRES_TUPLES_OK
                let columns = 0..<pq.columnCount(result)
                rows = (0..<pq.rowCount(result)).map { index in row(columns.compactMap { pq.value(result, index, $0) })
                }
            default:
                // Only the primary message, since the details may quote a row.
                throw pq.errorField(result, Int32(UInt8(ascii: "M"))).map(failure) ?? lastFailure
            }
        }
        takeNotifications()
        return rows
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
