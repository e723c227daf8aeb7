import Dispatch
import Glibc
import Locks

/// Writes log lines on another thread, so that a stalled reader cannot block an event loop. Lines that do not fit into
/// the buffer, or that cannot be written, are dropped and counted.
package final class LogOutput: TextOutputStream, Sendable {
    /// Flushed when the process exits.
    package static let standardError: LogOutput = {
        atexit { LogOutput.standardError.flush() }
        return LogOutput(descriptor: STDERR_FILENO)
    }()

    private struct State {
        var bufferedBytes = 0
        var dropped: UInt64 = 0
        var reported: UInt64 = 0
        var report: (@Sendable (_ dropped: UInt64) -> Void)?
    }

    private let descriptor: Int32
    private let capacity: Int
    private let queue = DispatchQueue(label: "log output")
    /// Has no rank, because any code may log. No other lock is taken while it is held.
    private let state = Lock(State())

    /// - Parameter capacity: the most bytes that wait for the reader.
    package init(descriptor: Int32, capacity: Int = 1 << 20) {
        self.descriptor = descriptor
        self.capacity = capacity
    }

    package var droppedLines: UInt64 { state.withLock { $0.dropped } }

    /// Calls `report` with the number of lines that the reader has missed, whenever it has caught up. It may log.
    package func reportDrops(to report: @escaping @Sendable (_ dropped: UInt64) -> Void) {
        state.withLock { $0.report = report }
    }

    package func write(_ line: String) { write(Array(line.utf8)) }

    /// Takes a whole line, including its line break. Never waits for the reader.
    package func write(_ line: [UInt8]) {
        let fits = state.withLock { state in
            let fits = state.bufferedBytes + line.count <= capacity
            if fits { state.bufferedBytes += line.count } else { state.dropped += 1 }
            return fits
        }
        if fits { queue.async { self.finish(bytes: line.count, wasWritten: self.send(line)) } }
    }

    /// Waits until the buffered lines are written, or the timeout is over.
    package func flush(timeout: DispatchTimeInterval = .seconds(1)) {
        let done = DispatchSemaphore(value: 0)
        queue.async { done.signal() }
        _ = done.wait(timeout: .now() + timeout)
    }

    /// One system call per line keeps the lines of processes that share a pipe apart.
    private func send(_ line: [UInt8]) -> Bool {
        var rest = line[...]
        while !rest.isEmpty {
            let count = rest.withUnsafeBytes { Glibc.write(descriptor, $0.baseAddress, $0.count) }
            if count > 0 {
                rest.removeFirst(count)
            } else if count < 0, errno == EAGAIN || errno == EINTR {
                // The parent process may have made the descriptor non-blocking.
                var wanted = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
                poll(&wanted, 1, -1)
            } else {
                return false
            }
        }
        return true
    }

    private func finish(bytes: Int, wasWritten: Bool) {
        let missed = state.withLock { state -> UInt64 in
            state.bufferedBytes -= bytes
            if !wasWritten { state.dropped += 1 }
            guard wasWritten, state.bufferedBytes == 0 else { return 0 }
            defer { state.reported = state.dropped }
            return state.dropped - state.reported
        }
        if missed > 0, let report = state.withLock({ $0.report }) { report(missed) }
    }
}
