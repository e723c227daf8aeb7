import Glibc
import Locks
import Synchronization
import SystemOpenSSL

/// The sending side of a link, which the link lends to other threads while it has nothing to send itself.
///
/// Sendable, because borrowers use `tls` only with the lock held, and the link only between `reclaim` and `lend`. No
/// other lock is taken under this one, and the socket never blocks.
final class SharedSocket: @unchecked Sendable {
    /// What borrowers have done since `lend`.
    struct Usage {
        var messages: UInt64 = 0
        var bytes: UInt64 = 0
        /// Output that the kernel did not accept. The link must write it before anything else.
        var unsent: [UInt8] = []
    }

    private struct State {
        var isLent = false
        var usage = Usage()
    }

    /// A duplicate, because the stream closes its own descriptor without warning, and a client may get that number.
    private let descriptor: Int32
    private let tls: TLSSession?
    private let onFull: @Sendable () -> Void
    private let state = Lock(State())
    private let hasBorrower = Atomic(false)

    /// Returns nil if the process is out of descriptors.
    ///
    /// - Parameter onFull: called on a borrower's thread when it has left unsent output.
    init?(_ original: Int32, tls: TLSSession?, onFull: @escaping @Sendable () -> Void) {
        descriptor = fcntl(original, F_DUPFD_CLOEXEC, 0)
        guard descriptor >= 0 else { return nil }
        self.tls = tls
        self.onFull = onFull
    }

    func lend() {
        state.withLock { state in
            assert(state.usage.unsent.isEmpty, "nothing may overtake the rest of a frame")
            state.isLent = true
        }
    }

    /// Waits for a write that is in progress.
    func reclaim() -> Usage {
        state.withLock { state in
            defer { state = State() }
            return state.usage
        }
    }

    /// Call it once, after the last `reclaim`.
    func close() {
        precondition(!state.withLock { $0.isLent }, "a borrower could write to the descriptor's next owner")
        Glibc.close(descriptor)
    }

    /// Sends whole frames from any thread. Returns false at once if the link or another thread has the socket.
    func send(_ frames: [UInt8], count: Int) -> Bool {
        guard !hasBorrower.exchange(true, ordering: .relaxed) else { return false }
        defer { hasBorrower.store(false, ordering: .relaxed) }
        let (isAccepted, isFull) = state.withLock { state -> (Bool, Bool) in
            guard state.isLent, let bytes = encrypt(frames) else { return (false, false) }
            state.usage.messages += UInt64(count)
            state.usage.bytes += UInt64(bytes.count)
            // After an error, the link's own attempt finds out what is wrong.
            let sent = max(0, Glibc.send(descriptor, bytes, bytes.count, Int32(MSG_DONTWAIT) | Int32(MSG_NOSIGNAL)))
            guard sent < bytes.count else { return (true, false) }
            state.isLent = false
            state.usage.unsent = Array(bytes[sent...])
            return (true, true)
        }
        if isFull { onFull() }
        return isAccepted
    }

    /// A failure ends the connection, because the session may have encrypted a part of the frames.
    private func encrypt(_ frames: [UInt8]) -> [UInt8]? {
        guard let tls else { return frames }
        do throws(OpenSSLError) {
            try tls.send(frames)
            return tls.takeOutput()
        } catch {
            shutdown(descriptor, Int32(SHUT_RDWR))
            return nil
        }
    }
}
