import Glibc
import Synchronization

/// Delivers SIGINT and SIGTERM as a stream of signal numbers. The signal handler writes to a pipe, which a thread
/// reads.
package enum Interrupts {
    private static let pipeEnd = Atomic<Int32>(-1)

    /// Handles both signals for the rest of the process. Must be called only once.
    ///
    /// - Parameter includingHangup: handles SIGHUP too, unless it is ignored, as under `nohup`.
    package static func stream(includingHangup: Bool = false) -> AsyncStream<Int32> {
        var ends: [Int32] = [-1, -1]
        precondition(pipe(&ends) == 0, "no descriptors left")
        for end in ends { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
        pipeEnd.store(ends[1], ordering: .releasing)
        let handler: @convention(c) (Int32) -> Void = { number in
            let saved = errno
            var byte = UInt8(truncatingIfNeeded: number)
            _ = write(Interrupts.pipeEnd.load(ordering: .acquiring), &byte, 1)
            errno = saved
        }
        signal(SIGINT, handler)
        signal(SIGTERM, handler)
        // The default action is a null pointer.
        if includingHangup, signal(SIGHUP, SIG_IGN) == nil { signal(SIGHUP, handler) }
        let reading = ends[0]
        return AsyncStream { continuation in
            BackgroundThread.detach {
                var byte: UInt8 = 0
                while true {
                    let count = read(reading, &byte, 1)
                    if count == 1 { continuation.yield(Int32(byte)) } else if count == 0 || errno != EINTR { return }
                }
            }
        }
    }
}
