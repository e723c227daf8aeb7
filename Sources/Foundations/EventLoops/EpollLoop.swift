import CPosixShims
import DequeModule
import Dispatch
import Glibc
import Locks
import NIOCore
import Primitives
import Synchronization

/// A descriptor that a loop watches, with the methods for its events. Confined to its loop.
package class PollHandle: @unchecked Sendable {
    /// -1 before `EpollLoop.watch` and after `EpollLoop.close`.
    fileprivate(set) final var descriptor: Int32 = -1
    fileprivate final var slot: UInt32 = 0
    /// The events that the kernel watches.
    fileprivate final var events: UInt32 = 0
    /// The loop may read for this handle together with others, and pass the result to `received`.
    final var takesInput: Bool
    /// The loop reads it in every turn, however many other descriptors are waiting.
    final let isUrgent: Bool

    init(takesInput: Bool = false, isUrgent: Bool = false) { (self.takesInput, self.isUrgent) = (takesInput, isUrgent) }

    /// `events` are bits of epoll(7).
    func ready(_ events: UInt32) {}

    /// The result of recv(2) into `memory`: the number of bytes, or a negative errno value.
    func received(_ result: Int, _ memory: UnsafeMutableRawBufferPointer) {}

    /// Called when the loop shuts down. It closes the descriptor if the handle does not.
    func loopEnds() {}
}

/// Whether loops receive and send for many sockets with one system call.
package enum UringUse: Sendable {
    case never
    case whereFaster
    /// Whenever the kernel supports it.
    case always
}

/// An event loop with one thread over epoll(7). NIO's own loops read sockets through channels, pipelines and buffers,
/// which cost more per GET than the lookup of its key. Here, `ByteStream`, `Listener` and `DatagramSocket` call the
/// kernel directly. NIO's futures and tasks work as usual.
///
/// Each turn handles ready sockets, due timers, tasks from other threads, and the loop's own tasks, in this order, and
/// then ends the turn of its shard. A task that is added by another task runs in the next turn, so tasks cannot starve
/// the sockets. Nor can a crowd of sockets starve the timers or the urgent sockets: the events that a turn has no time
/// for are handled in the following turns, before the loop asks for new ones.
package final class EpollLoop: EventLoop, @unchecked Sendable {
    private typealias Work = @Sendable () -> Void

    /// An array of bare closures would wrap each one in another, which allocates.
    private struct Job {
        let run: Work
    }

    private struct Posted {
        var tasks: [Job] = []
        /// The loop sleeps or is about to. The next task has to wake it through the eventfd.
        var isAsleep = false
        var hasEnded = false
    }

    private struct Timer {
        var id: UInt64
        var deadline: UInt64
        var work: Work
        /// Called instead of `work` if the loop ends first.
        var drop: Work
    }

    private struct PostponedEvent {
        var ready: vencejo_ready
        /// What the loop has already read for the handle. Nil if it has not.
        var input: [UInt8]?
    }

    private let name: String
    private let usesUring: UringUse
    private let epoll: Int32
    private let bell: Int32
    private var thread = pthread_t()
    private let posted = Lock(Posted())
    private let timerNumbers = Atomic<UInt64>(0)

    // Confined to the loop's thread.
    private var tasks: [Job] = []
    private var batch: [Job] = []
    /// The shard whose turn has to be ended. Not a task, because most turns need it, and a task allocates memory.
    private var unended: Shard?
    /// Sorted by deadline, latest first.
    private var timers: [Timer] = []
    private var handles: ContiguousArray<PollHandle?> = []
    private var freeSlots: [UInt32] = []
    /// Slots that become free when no event is left that may refer to their former handles.
    private var slotsLeft: [UInt32] = []
    private var urgentSlots: [UInt32] = []
    /// The events that earlier turns have had no time for. The next one is last.
    private var postponed: [PostponedEvent] = []
    /// Streams that have been resumed, and whose handlers have yet to get the input that was kept for them.
    private var resumed: Deque<ByteStream> = []
    /// When this turn's time for sockets ends.
    private var socketsEnd = Instant.distantFuture
    private var isOutOfTime = false
    private var whenEnded: [Work] = []
    /// How long the loop has waited for something to do.
    private(set) var idleTime = Interval.zero
    /// Nil if the loop always sleeps at once when it has nothing to do.
    private var busyPolling: BusyPolling?
    /// True if several descriptors had events in this turn.
    package private(set) var isShared = false
    /// Used if it is faster than one system call per socket.
    private(set) var uring: Uring?

    private static let bellSlot = UInt32.max
    private static let eventsPerTurn = 256
    private static let socketTimePerTurn = Interval.milliseconds(10)
    /// Less input than this takes too little time to be worth a look at the clock.
    private static let briefInput = 128

    /// Starts the thread. Stops the process if there is no descriptor or thread for it.
    init(name: String, uring: UringUse, pollsIfBusy: Bool) {
        self.name = name
        usesUring = uring
        busyPolling = pollsIfBusy ? BusyPolling() : nil
        epoll = vencejo_epoll_create()
        bell = vencejo_bell_create()
        guard epoll >= 0, bell >= 0 else { preconditionFailure("no descriptors for an event loop: errno \(errno)") }
        // The eventfd is never read: it is edge-triggered, so each write is a new event.
        let outcome = vencejo_epoll_add(epoll, bell, VENCEJO_EPOLL_READ | VENCEJO_EPOLL_EDGE, EpollLoop.bellSlot)
        precondition(outcome == 0, "an event loop cannot watch its eventfd: errno \(outcome)")
        // The new thread takes this lock first, and so waits until `thread` is set.
        posted.withLock { _ in
            let outcome = pthread_create(
                &thread,
                nil,
                { pointer in
                    Unmanaged<EpollLoop>.fromOpaque(pointer!).takeRetainedValue().run()
                    return nil
                },
                Unmanaged.passRetained(self).toOpaque()
            )
            precondition(outcome == 0, "no thread for an event loop: errno \(outcome)")
            pthread_detach(thread)
        }
    }

    deinit {
        Glibc.close(epoll)
        Glibc.close(bell)
    }

    // MARK: Turns

    private func run() {
        vencejo_name_thread(name)
        if usesUring == .always || usesUring == .whereFaster && Uring.isFaster { uring = Uring() }
        withUnsafeTemporaryAllocation(of: vencejo_ready.self, capacity: EpollLoop.eventsPerTurn) { ready in
            while whenEnded.isEmpty { turn(ready.baseAddress!) }
        }
        end()
    }

    private func turn(_ ready: UnsafeMutablePointer<vencejo_ready>) {
        if postponed.isEmpty { handleNewEvents(ready) } else { handlePostponedEvents() }
        runTimers()
        runTasks()
        if !resumed.isEmpty { offerKeptInput() }
        endTurnOfShard()
        guard !slotsLeft.isEmpty, postponed.isEmpty else { return }
        freeSlots.append(contentsOf: slotsLeft)
        slotsLeft.removeAll(keepingCapacity: true)
    }

    private func handleNewEvents(_ ready: UnsafeMutablePointer<vencejo_ready>) {
        let count = wait(ready)
        isShared = count > 1
        beginSocketTime()
        var next = 0
        while next < count, !isOutOfTime {
            if let uring {
                let batch = min(count - next, Uring.capacity)
                handle(ready + next, batch, uring)
                next += batch
            } else {
                handle(ready[next])
                next += 1
            }
        }
        guard isOutOfTime || count == EpollLoop.eventsPerTurn else { return }
        for index in next..<count { postponed.append(PostponedEvent(ready: ready[index])) }
        postponed.reverse()
        readUrgentSockets()
    }

    private func handlePostponedEvents() {
        beginSocketTime()
        while !isOutOfTime, let event = postponed.popLast() {
            guard var input = event.input else {
                handle(event.ready)
                continue
            }
            input.withUnsafeMutableBytes { handles[Int(event.ready.slot)]?.received($0.count, $0) }
            checkSocketTime()
        }
        readUrgentSockets()
    }

    private func beginSocketTime() {
        isOutOfTime = false
        if isShared { socketsEnd = MonotonicClock.now() + EpollLoop.socketTimePerTurn }
    }

    private func checkSocketTime() { if isShared, MonotonicClock.now() >= socketsEnd { isOutOfTime = true } }

    /// epoll reports ready descriptors in rotation, so a crowd would leave these unread for many turns.
    private func readUrgentSockets() {
        for slot in urgentSlots {
            guard let handle = handles[Int(slot)], handle.events & VENCEJO_EPOLL_READ != 0 else { continue }
            handle.ready(VENCEJO_EPOLL_READ)
        }
    }

    /// Waits until there is something to do, and returns the number of ready descriptors.
    private func wait(_ ready: UnsafeMutablePointer<vencejo_ready>) -> Int {
        let timeout = timeout()
        guard timeout != 0 else { return poll(ready, 0) }
        let start = MonotonicClock.now()
        defer {
            let time = MonotonicClock.now() - start
            idleTime = idleTime + time
            busyPolling?.waited(time)
        }
        guard busyPolling?.isWorthwhile(at: start) == true else { return poll(ready, timeout) }
        var (count, now) = (0, start)
        while count == 0, now - start < BusyPolling.limit {
            sched_yield()
            count = poll(ready, 0)
            now = MonotonicClock.now()
        }
        busyPolling?.polled(from: start, to: now)
        // The next timer is closer than before.
        return count > 0 ? count : poll(ready, self.timeout())
    }

    private func poll(_ ready: UnsafeMutablePointer<vencejo_ready>, _ timeout: Int64) -> Int {
        Int(vencejo_epoll_wait(epoll, ready, Int32(EpollLoop.eventsPerTurn), timeout))
    }

    private func handle(_ ready: vencejo_ready) {
        guard ready.slot != EpollLoop.bellSlot else { return }
        handles[Int(ready.slot)]?.ready(ready.events)
        checkSocketTime()
    }

    /// Reads from all sockets that only have input with one system call, and then handles all events in order.
    private func handle(_ ready: UnsafeMutablePointer<vencejo_ready>, _ count: Int, _ uring: Uring) {
        let isRead: UInt32 = 0
        var reads = 0
        for index in 0..<count
        where ready[index].events == VENCEJO_EPOLL_READ && ready[index].slot != EpollLoop.bellSlot {
            guard let handle = handles[Int(ready[index].slot)], handle.takesInput else { continue }
            uring.prepareToReceive(at: reads, from: handle.descriptor)
            ready[index].events = isRead
            reads += 1
        }
        if reads > 0 { uring.receive(reads) }
        var read = 0
        for index in 0..<count {
            guard ready[index].events == isRead else {
                if isOutOfTime { postponed.append(PostponedEvent(ready: ready[index])) } else { handle(ready[index]) }
                continue
            }
            // A handle that was closed in the meantime is no longer registered, and its input is dropped.
            let (slot, result, bytes) = (Int(ready[index].slot), uring.result(at: read), uring.bytes(at: read))
            read += 1
            // An urgent socket is read again in this turn, which must not overtake this input.
            if isOutOfTime, result > 0, handles[slot]?.isUrgent == false {
                postponed.append(PostponedEvent(ready: ready[index], input: Array(bytes[..<result])))
                continue
            }
            handles[slot]?.received(result, bytes)
            // The buffer was filled, so there may be more input.
            if result == Uring.bufferSize { handles[slot]?.ready(VENCEJO_EPOLL_READ) }
            if result >= EpollLoop.briefInput { checkSocketTime() }
        }
    }

    /// Returns how long to wait for sockets, in nanoseconds. Negative means no limit.
    private func timeout() -> Int64 {
        let mayWait =
            tasks.isEmpty && unended == nil && resumed.isEmpty
            && posted.withLock { posted in
                posted.isAsleep = posted.tasks.isEmpty
                return posted.isAsleep
            }
        guard mayWait else { return 0 }
        guard let next = timers.last else { return -1 }
        let now = MonotonicClock.now().nanoseconds
        return next.deadline > now ? Int64(clamping: next.deadline - now) : 0
    }

    private func runTimers() {
        guard let next = timers.last else { return }
        let now = MonotonicClock.now().nanoseconds
        guard next.deadline <= now else { return }
        while let due = timers.last, due.deadline <= now {
            timers.removeLast()
            due.work()
        }
    }

    private func runTasks() {
        posted.withLock { posted in
            swap(&posted.tasks, &batch)
            posted.isAsleep = false
        }
        runBatch()
        swap(&batch, &tasks)
        runBatch()
    }

    private func runBatch() {
        guard !batch.isEmpty else { return }
        for task in batch { task.run() }
        batch.removeAll(keepingCapacity: batch.capacity <= 4096)
    }

    /// Calls `ByteStream.offerKeptInput` in this turn or a later one. A crowd that is resumed together takes several.
    func resume(_ stream: ByteStream) { if stream.isUrgent { resumed.prepend(stream) } else { resumed.append(stream) } }

    private func offerKeptInput() {
        var left = resumed.count
        let end = left > 1 ? MonotonicClock.now() + EpollLoop.socketTimePerTurn : .distantFuture
        repeat {
            resumed.removeFirst().offerKeptInput()
            left -= 1
        } while left > 0 && MonotonicClock.now() < end
    }

    /// Calls `Shard.endTurn` in this turn, or in the next one if called from there.
    func needsEndOfTurn(of shard: Shard) { unended = shard }

    private func endTurnOfShard() {
        guard let shard = unended else { return }
        unended = nil
        shard.endTurn()
    }

    private func end() {
        for handle in handles {
            handle?.loopEnds()
            if let handle, handle.descriptor >= 0 { close(handle) }
        }
        for timer in timers { timer.drop() }
        timers = []
        repeat {
            runTasks()
            endTurnOfShard()
        } while !mayEnd()
        resumed = []
        for work in whenEnded { work() }
    }

    /// Returns true if no task is left. The loop then accepts no more tasks.
    private func mayEnd() -> Bool {
        tasks.isEmpty && unended == nil
            && posted.withLock { posted in
                posted.hasEnded = posted.tasks.isEmpty
                return posted.hasEnded
            }
    }

    // MARK: Descriptors

    /// Watches a non-blocking descriptor for `events` until `close`. Returns 0 or an errno value.
    func watch(_ handle: PollHandle, _ descriptor: Int32, _ events: UInt32) -> Int32 {
        assertInEventLoop()
        let slot = freeSlots.popLast() ?? UInt32(handles.count)
        if Int(slot) == handles.count { handles.append(nil) }
        let outcome = vencejo_epoll_add(epoll, descriptor, events, slot)
        guard outcome == 0 else {
            freeSlots.append(slot)
            return outcome
        }
        handle.descriptor = descriptor
        handle.slot = slot
        handle.events = events
        handles[Int(slot)] = handle
        if handle.isUrgent { urgentSlots.append(slot) }
        return 0
    }

    /// Changes the watched events. Errors and hang-ups are always reported.
    func change(_ handle: PollHandle, _ events: UInt32) {
        guard events != handle.events else { return }
        if vencejo_epoll_change(epoll, handle.descriptor, events, handle.slot) == 0 { handle.events = events }
    }

    /// Closes the descriptor. The handle gets no more events.
    func close(_ handle: PollHandle) { Glibc.close(release(handle)) }

    /// Returns the open descriptor and stops watching it. The handle gets no more events.
    func release(_ handle: PollHandle) -> Int32 {
        let descriptor = handle.descriptor
        // This is also needed before a close: a process that is just being started may briefly hold a copy of the
        // descriptor, which would keep the watch alive.
        vencejo_epoll_remove(epoll, descriptor)
        handle.descriptor = -1
        slotsLeft.append(handle.slot)
        if handle.isUrgent { urgentSlots.removeAll { $0 == handle.slot } }
        handles[Int(handle.slot)] = nil
        return descriptor
    }

    // MARK: EventLoop

    package var inEventLoop: Bool { pthread_equal(pthread_self(), thread) != 0 }

    /// May be called from any thread. A loop that has shut down ignores the task.
    package func execute(_ task: @escaping @Sendable () -> Void) {
        if inEventLoop { tasks.append(Job(run: task)) } else { _ = post(task) }
    }

    private func post(_ task: @escaping Work) -> Bool {
        let (isTaken, isAsleep) = posted.withLock { posted -> (Bool, Bool) in
            guard !posted.hasEnded else { return (false, false) }
            posted.tasks.append(Job(run: task))
            defer { posted.isAsleep = false }
            return (true, posted.isAsleep)
        }
        if isAsleep { vencejo_ring(bell) }
        return isTaken
    }

    @discardableResult
    package func scheduleTask<T>(
        deadline: NIODeadline,
        _ task: @escaping @Sendable () throws -> T
    ) -> Scheduled<T> {
        let promise = makePromise(of: T.self)
        let id = timerNumbers.wrappingAdd(1, ordering: .relaxed).newValue
        let timer = Timer(id: id, deadline: UInt64(clamping: deadline.uptimeNanoseconds)) {
            do {
                promise.assumeIsolatedUnsafeUnchecked().succeed(try task())
            } catch {
                promise.fail(error)
            }
        } drop: {
            promise.fail(EventLoopError.shutdown)
        }
        if inEventLoop { insert(timer) } else { execute { self.insert(timer) } }
        return Scheduled(promise: promise) {
            self.execute { self.timers.removeAll { $0.id == id } }
        }
    }

    @discardableResult
    package func scheduleTask<T>(in delay: TimeAmount, _ task: @escaping @Sendable () throws -> T) -> Scheduled<T> {
        scheduleTask(deadline: .now() + delay, task)
    }

    /// Starts a timer that needs no promise, and cannot be cancelled. Must be called on the loop.
    func schedule(at deadline: Instant, _ work: @escaping @Sendable () -> Void) {
        insert(Timer(id: 0, deadline: deadline.nanoseconds, work: work, drop: {}))
    }

    private func insert(_ timer: Timer) {
        var (low, high) = (0, timers.count)
        while low < high {
            let middle = (low + high) / 2
            if timers[middle].deadline > timer.deadline { low = middle + 1 } else { high = middle }
        }
        timers.insert(timer, at: low)
    }

    /// Closes all descriptors, runs the remaining tasks, and stops the thread.
    package func shutdownGracefully(queue: DispatchQueue, _ callback: @escaping @Sendable ((any Error)?) -> Void) {
        let isTaken = post { self.whenEnded.append { queue.async { callback(nil) } } }
        if !isTaken { queue.async { callback(nil) } }
    }

    package func next() -> any EventLoop { self }
}
