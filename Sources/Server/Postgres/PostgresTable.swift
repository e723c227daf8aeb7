import CPosixShims
import Glibc
import Locks
import PostgresOutbox

/// An outbox table, served by a thread of its own from the first exchange until `close`. Callbacks come on that thread.
package final class PostgresTable: Sendable {
    package typealias Completion = @Sendable (Result<OutboxPage, OutboxFailure>) -> Void

    private struct State {
        var waiting: [(request: OutboxRequest, completion: Completion)] = []
        /// Wakes the thread. Nil while there is none.
        var bell: Int32?
        var isClosed = false
    }

    private let url: String
    private let sql: OutboxSQL
    private let channel: String
    private let onNotify: @Sendable () -> Void
    private let state = Lock(State())

    /// - Parameter onNotify: called when there may be new rows.
    package init(url: String, table: String, channel: String, onNotify: @escaping @Sendable () -> Void) {
        self.url = url
        sql = OutboxSQL(table: table)
        self.channel = channel
        self.onNotify = onNotify
    }

    /// Connects if necessary, and completes within a bounded time. After a failure, the rows may or may not be deleted.
    /// If there can be no thread, as after `close`, it fails before it returns.
    package func exchange(_ request: OutboxRequest, completion: @escaping Completion) {
        let isQueued = state.withLock { state -> Bool in
            if !state.isClosed, state.bell == nil { state.bell = startThread() }
            guard !state.isClosed, let bell = state.bell else { return false }
            state.waiting.append((request, completion))
            vencejo_ring(bell)
            return true
        }
        if !isQueued { completion(.failure(PostgresTable.noThread)) }
    }

    /// Does not wait. An exchange that is under way still completes.
    package func close() {
        state.withLock { state in
            state.isClosed = true
            if let bell = state.bell { vencejo_ring(bell) }
        }
    }

    private static let noThread = OutboxFailure(reason: "the reader is closed, or lacks a thread or file descriptor")

    /// Returns the new thread's bell.
    private func startThread() -> Int32? {
        let bell = vencejo_bell_create()
        guard bell >= 0 else { return nil }
        var thread: pthread_t = 0
        let table = Unmanaged.passRetained(self)
        let run: @convention(c) (UnsafeMutableRawPointer?) -> UnsafeMutableRawPointer? = { raw in
            if let raw { Unmanaged<PostgresTable>.fromOpaque(raw).takeRetainedValue().serve() }
            return nil
        }
        guard pthread_create(&thread, nil, run, table.toOpaque()) == 0 else {
            table.release()
            Glibc.close(bell)
            return nil
        }
        pthread_detach(thread)
        return bell
    }

    private func serve() {
        guard let bell = state.withLock({ $0.bell }) else { return }
        var connection: PostgresConnection?
        var exchanges = OutboxExchanges(sql)
        while !state.withLock({ $0.isClosed }) {
            if let job = state.withLock({ $0.waiting.isEmpty ? nil : $0.waiting.removeFirst() }) {
                do throws(OutboxFailure) {
                    let open = if let connection { connection } else { try connect() }
                    connection = open
                    job.completion(.success(try exchanges.run(job.request, on: open)))
                } catch {
                    connection = nil
                    job.completion(.failure(error))
                }
            } else {
                var watched = [bell, connection?.socket ?? -1].map { pollfd(fd: $0, events: Int16(POLLIN), revents: 0) }
                poll(&watched, 2, -1)
                var rings: UInt64 = 0
                if watched[0].revents != 0 { _ = read(bell, &rings, 8) }
                // The next exchange reconnects.
                if watched[1].revents != 0, (try? connection?.receive()) == nil { connection = nil }
            }
            if connection?.isNotified == true {
                connection?.isNotified = false
                onNotify()
            }
        }
        let left = state.withLock { state in
            defer { (state.waiting, state.bell) = ([], nil) }
            return state.waiting
        }
        Glibc.close(bell)
        for job in left { job.completion(.failure(PostgresTable.noThread)) }
    }

    private func connect() throws(OutboxFailure) -> PostgresConnection {
        let connection = try PostgresConnection(url: url)
        // A pooler would pass the listening session, and its notifications, on to the application.
        if try !connection.isPooled() { try connection.query("LISTEN " + OutboxSQL.identifier(channel)) }
        return connection
    }
}
