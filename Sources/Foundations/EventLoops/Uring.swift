import CPosixShims
import Glibc
import Primitives

/// Receives from or sends to many sockets with one system call, using io_uring(7). Confined to the thread that created
/// it.
///
/// On processors that need the kernel's mitigations against Meltdown and similar attacks, a system call takes about a
/// microsecond longer (docs/internals/rooms.md). There, this beats one call per socket by far. Elsewhere,
/// it is a little slower.
final class Uring {
    /// The most sockets per call, and the buffer size for each of them in bytes.
    static let capacity = 64
    static let bufferSize = 16384
    /// Not a power of two, because the first bytes of all buffers would then share a few cache lines.
    private static let stride = bufferSize + 192

    private let uring: OpaquePointer
    private let transfers = UnsafeMutablePointer<vencejo_transfer>.allocate(capacity: capacity)
    private let memory = UnsafeMutableRawPointer.allocate(byteCount: capacity * stride, alignment: 64)

    /// Returns nil if the kernel does not support io_uring or forbids it, as containers do by default.
    init?() {
        guard let uring = vencejo_uring_create(UInt32(Uring.capacity)) else { return nil }
        self.uring = uring
        for index in 0..<Uring.capacity {
            transfers[index] = vencejo_transfer(
                descriptor: -1,
                result: 0,
                bytes: memory + index * Uring.stride,
                length: 0
            )
        }
    }

    deinit {
        vencejo_uring_destroy(uring)
        transfers.deallocate()
        memory.deallocate()
    }

    /// The received bytes, or the bytes to send.
    func bytes(at index: Int) -> UnsafeMutableRawBufferPointer {
        UnsafeMutableRawBufferPointer(start: transfers[index].bytes, count: transfers[index].length)
    }

    /// The number of bytes, or a negative errno value.
    func result(at index: Int) -> Int { Int(transfers[index].result) }

    func prepareToReceive(at index: Int, from socket: Int32, atMost length: Int = bufferSize) {
        transfers[index].descriptor = socket
        transfers[index].bytes = memory + index * Uring.stride
        transfers[index].length = length
    }

    /// Copies the bytes, which must not be more than `bufferSize`. In a fan-out they equal those of the
    /// previous transfer, whose copy is still in the cache and serves both.
    func prepareToSend(at index: Int, _ bytes: UnsafeRawBufferPointer, to socket: Int32) {
        transfers[index].descriptor = socket
        transfers[index].length = bytes.count
        if index > 0, transfers[index - 1].length == bytes.count, let start = bytes.baseAddress,
            memcmp(transfers[index - 1].bytes, start, bytes.count) == 0
        {
            transfers[index].bytes = transfers[index - 1].bytes
        } else {
            transfers[index].bytes = memory + index * Uring.stride
            self.bytes(at: index).copyMemory(from: bytes)
        }
    }

    func receive(_ count: Int) { vencejo_uring_receive(uring, transfers, UInt32(count)) }

    func send(_ count: Int) { vencejo_uring_send(uring, transfers, UInt32(count)) }

    // MARK: Measuring whether it is faster

    /// Measured once, in about two milliseconds: the same bytes are sent through a socket pair in both ways, and the
    /// best of a few runs counts.
    static let isFaster: Bool = {
        guard let uring = Uring() else { return false }
        var pair: [Int32] = [-1, -1]
        guard socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue), 0, &pair) == 0 else { return false }
        defer { for descriptor in pair { close(descriptor) } }
        let count = 32
        var byte: UInt8 = 0
        var (byCalls, byUring) = (UInt64.max, UInt64.max)
        for _ in 0..<8 {
            byCalls = min(
                byCalls,
                time {
                    for _ in 0..<count { _ = vencejo_send(pair[0], &byte, 1) }
                    for _ in 0..<count { _ = vencejo_receive(pair[1], &byte, 1) }
                }
            )
            byUring = min(
                byUring,
                time {
                    withUnsafeBytes(of: byte) {
                        for index in 0..<count { uring.prepareToSend(at: index, $0, to: pair[0]) }
                    }
                    uring.send(count)
                    for index in 0..<count { uring.prepareToReceive(at: index, from: pair[1], atMost: 1) }
                    uring.receive(count)
                }
            )
            // A sandbox may allow a process to create an io_uring, but not to use it.
            guard (0..<count).allSatisfy({ uring.result(at: $0) == 1 }) else { return false }
        }
        return byUring < byCalls
    }()

    private static func time(_ work: () -> Void) -> UInt64 {
        let started = MonotonicClock.now()
        work()
        return UInt64((MonotonicClock.now() - started).nanoseconds)
    }
}
