import Glibc

/// epoll(7). Swift's Glibc module does not export it, so the functions are looked up in the C library at run time.
struct Epoll {
    struct Interest: OptionSet {
        let rawValue: UInt32
        static let read = Interest(rawValue: 0x001)
        static let write = Interest(rawValue: 0x004)
    }

    private typealias Create = @convention(c) (Int32) -> Int32
    private typealias Control = @convention(c) (Int32, Int32, Int32, UnsafeMutableRawPointer?) -> Int32
    private typealias Wait = @convention(c) (Int32, UnsafeMutableRawPointer, Int32, Int32) -> Int32
    private typealias Poll =
        @convention(c) (UnsafeMutablePointer<pollfd>, nfds_t, UnsafePointer<timespec>, UnsafeRawPointer?) -> Int32

    private let descriptor: Int32
    private let control: Control
    private let wait: Wait
    private let poll: Poll
    private let events: UnsafeMutableRawPointer
    private static let capacity = 512
    /// `struct epoll_event` is packed on x86-64 only.
    #if arch(x86_64)
        private static let stride = 12
        private static let dataOffset = 4
    #else
        private static let stride = 16
        private static let dataOffset = 8
    #endif

    init() throws {
        guard let create = dlsym(nil, "epoll_create1"), let control = dlsym(nil, "epoll_ctl"),
            let wait = dlsym(nil, "epoll_wait"), let poll = dlsym(nil, "ppoll")
        else { throw BenchError("the C library has no epoll") }
        self.control = unsafeBitCast(control, to: Control.self)
        self.wait = unsafeBitCast(wait, to: Wait.self)
        self.poll = unsafeBitCast(poll, to: Poll.self)
        descriptor = unsafeBitCast(create, to: Create.self)(0o2000000)
        guard descriptor >= 0 else { throw BenchError("no epoll: \(lastError())") }
        events = .allocate(byteCount: Self.stride * Self.capacity, alignment: 16)
    }

    func close() {
        Glibc.close(descriptor)
        events.deallocate()
    }

    func add(_ file: Int32, token: Int, _ interest: Interest) -> Bool { set(1, file, token, interest) }

    func modify(_ file: Int32, token: Int, _ interest: Interest) -> Bool { set(3, file, token, interest) }

    private func set(_ operation: Int32, _ file: Int32, _ token: Int, _ interest: Interest) -> Bool {
        withUnsafeTemporaryAllocation(byteCount: Self.stride, alignment: 8) { event in
            event.storeBytes(of: interest.rawValue, toByteOffset: 0, as: UInt32.self)
            event.storeBytes(of: UInt64(token), toByteOffset: Self.dataOffset, as: UInt64.self)
            return control(descriptor, operation, file, event.baseAddress) == 0
        }
    }

    /// Waits for events, at most `milliseconds`, and returns their number.
    func wait(milliseconds: Int32) -> Int { Int(max(0, wait(descriptor, events, Int32(Self.capacity), milliseconds))) }

    /// Returns whether there are events within a time that is too short for `wait`, and leaves them to it.
    func hasEvents(withinNanoseconds time: Int) -> Bool {
        var entry: pollfd = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
        var limit: timespec = timespec(tv_sec: time / 1_000_000_000, tv_nsec: time % 1_000_000_000)
        return poll(&entry, 1, &limit, nil) > 0
    }

    /// Returns an event of the last wait. Errors and hang-ups count as readable.
    @inline(__always)
    func event(_ index: Int) -> (token: Int, interest: Interest) {
        let event = events + index * Self.stride
        let bits = event.loadUnaligned(as: UInt32.self)
        let token = event.loadUnaligned(fromByteOffset: Self.dataOffset, as: UInt64.self)
        var interest: Interest = bits & ~Interest.write.rawValue != 0 ? .read : []
        if bits & Interest.write.rawValue != 0 { interest.insert(.write) }
        return (Int(token), interest)
    }
}
