import CPosixShims
import DequeModule
import Glibc
import NIOCore
import Primitives

/// A TCP connection as a stream of bytes. Between reads, it only keeps the rest of an unfinished message, and between
/// writes, only what the kernel has not taken.
///
/// Confined to its shard's loop.
package final class ByteStream: PollHandle, ByteStreamOutput, @unchecked Sendable {
    /// What an idle stream does not need.
    private final class Extras {
        var queue = Deque<ArraySlice<UInt8>>()
        var queueBytes = 0
        var tail: ArraySlice<UInt8> = []
        var proxiedAddress: SocketAddress?

        var isEmpty: Bool { queue.isEmpty && tail.isEmpty && proxiedAddress == nil }
    }

    // The flags come first, because they fill the padding of the superclass.
    /// The socket buffer is full. epoll reports when it has space again.
    private var isBlocked = false
    /// The kernel takes no more output. Remaining input is still read.
    private var isBroken = false
    /// False while more than `highWater` bytes wait for the kernel.
    package private(set) var isWritable = true
    private var isOffering = false
    private var isPaused = false
    /// The peer closed its side while the stream was paused. Some of its input may still be in the kernel.
    private var isEnding = false
    /// All input was read.
    private var isAtEnd = false
    /// The kept input will be offered to the handler again, in this turn of the loop or a later one.
    private var isOfferDue = false
    private var isFinishing = false
    private var endedWhileOffering = false
    private var isListedForFlush = false
    /// Its last bytes were gathered, to be sent together with those of other streams in this turn.
    private var isGathered = false
    /// How many times `firstReadSize` is doubled for the next read. Large messages should be handled together, so that
    /// they are also written to the disk and the network together. Thousands of small messages must not delay the
    /// shard's other connections.
    private var readDoublings: UInt8 = 0
    private var needed: UInt32 = 1

    private var group: SocketGroup
    /// Gets the input. It is set before the stream reads, and cleared after `closed`.
    package var handler: (any ByteStreamHandler)?
    /// The first write since the last flush, if nothing was waiting before it.
    private var first: [UInt8]?
    private var extras: Extras?

    private static let firstReadSize = 64 << 10
    /// If a full read was handled in less than this time, the next one may be twice as large.
    private static let quickRead = Interval.milliseconds(1)

    init(_ group: SocketGroup) {
        self.group = group
        super.init(takesInput: true, isUrgent: group.settings.isUrgent)
    }

    package var shard: Shard { group.shard }

    /// The most unfinished input that is kept, in bytes. Above it, the stream is closed.
    package var maxTail: Int {
        get { group.settings.maxTail }
        set { group = group.with(maxTail: newValue) }
    }

    package var bytesNeeded: Int {
        get { Int(needed) }
        set { needed = UInt32(clamping: newValue) }
    }

    /// There is more waiting output than `first` can hold. All of it is then in the queue.
    private var hasQueue: Bool { extras?.queue.isEmpty == false }
    private var queueBytes: Int { extras?.queueBytes ?? 0 }
    /// The size of the input that the handler has not consumed.
    private var tailCount: Int { extras?.tail.count ?? 0 }

    private func openExtras() -> Extras {
        let opened = extras ?? Extras()
        extras = opened
        return opened
    }

    private func trimExtras() { if extras?.isEmpty == true { extras = nil } }

    private func dropTail() {
        extras?.tail = []
        trimExtras()
    }

    private func dropQueue() {
        extras?.queue = Deque()
        extras?.queueBytes = 0
        trimExtras()
    }

    /// Takes over a connected, non-blocking socket. Closes it if `accept` returns no handler.
    func begin(_ socket: Int32, _ accept: (ByteStream) -> (any ByteStreamHandler)?) {
        guard shard.loop.watch(self, socket, VENCEJO_EPOLL_READ) == 0 else {
            Glibc.close(socket)
            return
        }
        handler = accept(self)
        if handler == nil { close(.local) }
    }

    // MARK: Output

    package var isOpen: Bool { descriptor >= 0 }

    package var queuedBytes: Int { queueBytes + (first?.count ?? 0) }

    package var sendQueueBytes: Int {
        var bytes: Int32 = 0
        return isOpen && ioctl(descriptor, UInt(TIOCOUTQ), &bytes) == 0 ? Int(bytes) : 0
    }

    package var hasFailedWrite: Bool { isBroken }

    /// The descriptor's number. The kernel always uses the lowest free one, so a new number shows how many are in use.
    package var number: Int32 { descriptor }

    package var isFromLoopback: Bool { proxiedAddress.flatMap(IPAddress.init)?.isLoopback ?? isSocketLocal }

    /// Also true for clients of a proxy on this machine.
    package var isSocketLocal: Bool { IPAddress(peerOf: descriptor)?.isLoopback == true }

    package var peerIP: IPAddress? { proxiedAddress.flatMap(IPAddress.init) ?? IPAddress(peerOf: descriptor) }
    package var peerAddress: String { proxiedAddress?.ipAddress ?? SocketAddress.host(ofPeer: descriptor) ?? "" }

    package var remoteAddress: SocketAddress? { proxiedAddress ?? socketAddress }
    private var socketAddress: SocketAddress? { descriptor >= 0 ? SocketAddress(peerOf: descriptor) : nil }
    /// The client's address, if a proxy has reported it.
    package var proxiedAddress: SocketAddress? {
        get { extras?.proxiedAddress }
        set { openExtras().proxiedAddress = newValue }
    }

    package func write(_ bytes: [UInt8]) {
        sendGathered()
        guard descriptor >= 0, !isBroken, !isFinishing else { return }
        if !hasQueue {
            guard let before = first else {
                first = bytes
                return
            }
            first = nil
            enqueue(before[...])
        }
        enqueue(bytes[...])
        checkHighWater()
    }

    private func enqueue(_ bytes: ArraySlice<UInt8>) {
        let extras = openExtras()
        extras.queue.append(bytes)
        extras.queueBytes += bytes.count
    }

    /// Passes the written data to the kernel at once, with one system call if possible.
    package func flush() {
        isListedForFlush = false
        guard descriptor >= 0, !isBlocked else { return }
        if let bytes = first {
            first = nil
            sendFirst(bytes)
        } else if hasQueue {
            sendQueue()
        }
    }

    /// Writes bytes and flushes. If the kernel takes them at once, the stream keeps no reference to the array.
    package func send(_ bytes: [UInt8]) {
        if canSendAtOnce() { return sendFirst(bytes) }
        write(bytes)
        flush()
    }

    package func send(copying bytes: UnsafeRawBufferPointer) {
        guard canSendAtOnce() else { return send([UInt8](bytes)) }
        let sent = give(bytes)
        if sent < bytes.count, keep(ArraySlice(bytes), sent) { checkHighWater() }
    }

    /// Returns true if no output waits, and the kernel may take more.
    private func canSendAtOnce() -> Bool {
        sendGathered()
        return first == nil && !hasQueue && descriptor >= 0 && !isBlocked && !isBroken && !isFinishing
    }

    /// Sends a single buffer, which is the usual case for a message to many clients.
    private func sendFirst(_ bytes: [UInt8]) {
        let sent = bytes.withUnsafeBytes { give($0) }
        if sent < bytes.count, keep(bytes[...], sent) { checkHighWater() }
    }

    /// Returns the number of bytes taken, or a negative errno value. Gathered bytes count as taken until they are sent
    /// together with those of other streams.
    private func give(_ bytes: UnsafeRawBufferPointer) -> Int {
        isGathered = shard.gather(bytes, of: self)
        return isGathered ? bytes.count : vencejo_send(descriptor, bytes.baseAddress, bytes.count)
    }

    /// Returns true if the kernel has taken everything that was written. Sends gathered bytes to find out.
    package func hasSentAll() -> Bool {
        sendGathered()
        return isOpen && queuedBytes == 0
    }

    /// Sends all gathered bytes. Must come before any other change of the stream.
    private func sendGathered() { if isGathered { shard.sendGathered() } }

    /// The outcome of the gathered send. Returns true if some bytes have to wait. The shard then calls
    /// `checkHighWater`, after all streams know their outcome.
    func gatheredBytesSent(_ sent: Int, of bytes: UnsafeMutableRawBufferPointer) -> Bool {
        isGathered = false
        guard sent < bytes.count else { return false }
        return keep(Array(bytes)[...], sent)
    }

    /// Queues what the kernel has not taken. Returns false if the connection has failed.
    private func keep(_ bytes: ArraySlice<UInt8>, _ sent: Int) -> Bool {
        if sent < 0, hasFailed(sent) { return false }
        enqueue(bytes.dropFirst(max(sent, 0)))
        block()
        return true
    }

    private func sendQueue() {
        while let extras, !extras.queue.isEmpty {
            let (offered, sent) = sendSome(of: extras.queue)
            if sent < 0, hasFailed(sent) { return }
            take(max(sent, 0), from: extras)
            if sent < offered {
                block()
                break
            }
        }
        if !hasQueue {
            // Frees the queue's memory, because few connections ever need it.
            dropQueue()
            if isBlocked {
                isBlocked = false
                watch()
            }
            if isFinishing {
                shutdown(descriptor, Int32(SHUT_WR))
            } else if hasEnded, handler?.owesAnswer != true {
                handler?.willFinish()
                finish()
            }
        }
        guard !isWritable, queueBytes < group.lowWater else { return }
        isWritable = true
        handler?.writabilityChanged(true)
    }

    /// Passes the first buffers of the queue to the kernel with one call.
    private func sendSome(of queue: Deque<ArraySlice<UInt8>>) -> (offered: Int, sent: Int) {
        let count = min(queue.count, 64)
        return withUnsafeTemporaryAllocation(of: iovec.self, capacity: count) { parts in
            var offered = 0
            for index in 0..<count {
                // The queue keeps the memory alive.
                queue[index].withUnsafeBytes {
                    parts[index] = iovec(iov_base: UnsafeMutableRawPointer(mutating: $0.baseAddress), iov_len: $0.count)
                    offered += $0.count
                }
            }
            var message = msghdr()
            message.msg_iov = parts.baseAddress
            message.msg_iovlen = count
            let sent = sendmsg(descriptor, &message, Int32(MSG_NOSIGNAL) | Int32(MSG_DONTWAIT))
            return (offered, sent < 0 ? -Int(errno) : sent)
        }
    }

    /// Removes the bytes that the kernel has taken from the queue.
    private func take(_ sent: Int, from extras: Extras) {
        extras.queueBytes -= sent
        var left = sent
        while let next = extras.queue.first, next.count <= left {
            left -= next.count
            extras.queue.removeFirst()
        }
        if left > 0 { extras.queue[0] = extras.queue[0].dropFirst(left) }
    }

    /// The error is temporary.
    private static func isTransient(_ result: Int) -> Bool {
        [EAGAIN, EINTR, ENOBUFS, ENOMEM].contains(Int32(-result))
    }

    /// Returns true if a send has failed permanently. The stream is closed by the socket's next event, after the
    /// remaining input was read.
    private func hasFailed(_ result: Int) -> Bool {
        guard !ByteStream.isTransient(result) else { return false }
        isBroken = true
        dropOutput()
        shutdown(descriptor, Int32(SHUT_RDWR))
        return true
    }

    private func dropOutput() {
        first = nil
        dropQueue()
    }

    private func block() {
        guard !isBlocked else { return }
        isBlocked = true
        watch()
    }

    func checkHighWater() {
        guard isWritable, queueBytes > group.highWater else { return }
        isWritable = false
        handler?.writabilityChanged(false)
    }

    package func flushAtEndOfTurn() {
        guard !isListedForFlush, descriptor >= 0 else { return }
        isListedForFlush = true
        shard.flushAtEndOfTurn(self)
    }

    // MARK: Input

    /// The kernel is only told if input arrives meanwhile. Most pauses end before that, and need no system call.
    package func pauseReading() { (isPaused, takesInput) = (true, false) }

    package func resumeReading() {
        guard isPaused else { return }
        isPaused = false
        guard tailCount > 0, !isOffering else { return watch() }
        // Done later, because the caller may be in the middle of changing its own state. The socket is not read
        // before that: if the handler consumes little at a time, the peer's input would accumulate here.
        isOfferDue = true
        shard.loop.resume(self)
    }

    func offerKeptInput() {
        isOfferDue = false
        offerTail()
        watch()
        if isAtEnd, !isFinishing, handler?.owesAnswer != true { close(.peer) }
    }

    /// For a protocol on top of this stream, in which the peer has said that it sends nothing more.
    package func endInput() {
        isAtEnd = true
        watch()
    }

    /// True if the peer has closed its side and the handler was offered all the input that it can take now.
    package var hasEnded: Bool { isReadingOver && !isOfferDue }

    private var isReadingOver: Bool { isAtEnd || isEnding && isPaused }

    /// Tells the loop which events the stream waits for. A paused stream is also told once that its peer has closed.
    private func watch() {
        guard descriptor >= 0 else { return }
        takesInput = !isPaused && !isOfferDue
        let events = isReadingOver ? 0 : isPaused ? VENCEJO_EPOLL_READ_END : VENCEJO_EPOLL_READ
        shard.loop.change(self, isBlocked ? events | VENCEJO_EPOLL_WRITE : events)
    }

    override func ready(_ events: UInt32) {
        if events & VENCEJO_EPOLL_WRITE != 0, isBlocked {
            sendQueue()
            guard descriptor >= 0 else { return }
        }
        if !isPaused {
            let ignored = isOfferDue ? VENCEJO_EPOLL_WRITE | VENCEJO_EPOLL_READ : VENCEJO_EPOLL_WRITE
            if events & ~ignored != 0 { read() }
        } else if events & (VENCEJO_EPOLL_HANGUP | VENCEJO_EPOLL_ERROR) != 0 {
            close(.peer)
        } else if events & VENCEJO_EPOLL_READ_END != 0 {
            guard handler?.owesAnswer == true else { return close(.peer) }
            isEnding = true
            watch()
        } else {
            watch()
        }
    }

    private func read() {
        // Leaves space for the buffered start of a message in front of the new data. With large messages, nearly every
        // read ends within one, and this avoids joining the two parts in another buffer.
        let memory = shard.readBuffer
        let kept = tailCount <= memory.count / 2 ? tailCount : 0
        let free = UnsafeMutableRawBufferPointer(rebasing: memory[kept...])
        let readSize = ByteStream.firstReadSize << readDoublings
        let size = min(readSize, free.count)
        let count = vencejo_receive(descriptor, free.baseAddress, size)
        guard count == size else { return received(count, behind: kept, memory) }
        let begin = MonotonicClock.now()
        received(count, behind: kept, memory)
        let isQuick = !isPaused && MonotonicClock.now() - begin < ByteStream.quickRead
        if !isQuick { readDoublings = 0 } else if readSize < memory.count { readDoublings += 1 }
    }

    /// Copies the buffered start in front of the new data only if the start is the smaller part. Otherwise, a message
    /// that arrives in a thousand small pieces would be copied a thousand times.
    private func received(_ count: Int, behind kept: Int, _ memory: UnsafeMutableRawBufferPointer) {
        guard kept > 0, count >= kept, kept + count >= bytesNeeded else {
            return received(count, UnsafeMutableRawBufferPointer(rebasing: memory[kept...]))
        }
        extras?.tail.withUnsafeBytes { memory.copyMemory(from: $0) }
        dropTail()
        received(kept + count, memory)
    }

    /// May also be called for a stream that was paused after the loop had read for it.
    override func received(_ count: Int, _ memory: UnsafeMutableRawBufferPointer) {
        guard count > 0 else {
            if count < 0 {
                if !ByteStream.isTransient(count) { close(.failed(String(cString: strerror(Int32(-count))))) }
            } else if !isPaused {
                // A paused stream learns of its end from its next event.
                inputEnded()
            }
            return
        }
        guard !isFinishing, handler != nil else { return }
        let bytes = UnsafeMutableRawBufferPointer(rebasing: memory[..<count])
        if tailCount == 0 && count >= bytesNeeded && !isPaused {
            let consumed = offer(bytes)
            if consumed < count { keep(ArraySlice(bytes[consumed...])) }
        } else {
            openExtras().tail.append(contentsOf: bytes)
            offerTail()
        }
    }

    private func inputEnded() {
        guard !isAtEnd, !isFinishing, isOfferDue || handler?.owesAnswer == true else { return close(.peer) }
        isAtEnd = true
        watch()
    }

    private func offerTail() {
        guard !isPaused, !isOffering, var held = extras?.tail, !held.isEmpty else { return }
        dropTail()
        guard held.count >= bytesNeeded else { return keep(held) }
        let consumed = held.withUnsafeMutableBytes { offer($0) }
        if consumed == held.count { return }
        let rest = held.dropFirst(consumed)
        // If only a little is left, it is copied, so that the buffer of a large message is freed. If much is left, it
        // stays in place. Otherwise, a handler that takes one command at a time would cause a copy for each.
        keep(rest.startIndex > rest.count ? ArraySlice(Array(rest)) : rest)
    }

    private func offer(_ bytes: UnsafeMutableRawBufferPointer) -> Int {
        guard let handler else { return bytes.count }
        isOffering = true
        bytesNeeded = 1
        let consumed = handler.received(bytes)
        precondition(consumed >= 0 && consumed <= bytes.count, "consumed more than was offered")
        isOffering = false
        if endedWhileOffering { notifyClosed(.local) }
        return consumed
    }

    private func keep(_ rest: ArraySlice<UInt8>) {
        guard descriptor >= 0, !isFinishing, handler != nil else { return }
        openExtras().tail = rest
        // A paused handler may leave a whole read unconsumed.
        if rest.count > maxTail && !isPaused { close(.tailOverflow) }
    }

    // MARK: Closing

    package func close() { close(.local) }

    /// Aborts the connection and discards what the peer has not received yet. After `close`, the kernel would still
    /// deliver it, even minutes later when a broken network works again.
    package func discard() {
        guard descriptor >= 0 else { return }
        var option = linger(l_onoff: 1, l_linger: 0)
        setsockopt(descriptor, SOL_SOCKET, SO_LINGER, &option, socklen_t(MemoryLayout<linger>.size))
        close(.local)
    }

    private func close(_ why: StreamCloseReason) {
        sendGathered()
        guard descriptor >= 0 else { return }
        shard.loop.close(self)
        dropOutput()
        dropTail()
        isWritable = false
        if isOffering { endedWhileOffering = true } else { notifyClosed(isFinishing ? .local : why) }
    }

    package func finish(linger: Interval = .seconds(1)) {
        guard descriptor >= 0, !isFinishing else { return }
        dropTail()
        if let bytes = first.take() { sendLast(bytes) } else { flush() }
        sendGathered()
        isFinishing = true
        if !hasQueue { shutdown(descriptor, Int32(SHUT_WR)) }
        group.close(self, after: linger)
    }

    /// Has the kernel hold the bytes back for the FIN, so that one packet carries both.
    private func sendLast(_ bytes: [UInt8]) {
        let flags = Int32(MSG_MORE) | Int32(MSG_NOSIGNAL) | Int32(MSG_DONTWAIT)
        let count = Glibc.send(descriptor, bytes, bytes.count, flags)
        let sent = count < 0 ? -Int(errno) : count
        if sent < bytes.count { _ = keep(bytes[...], sent) }
    }

    private func notifyClosed(_ reason: StreamCloseReason) {
        guard let ended = handler else { return }
        handler = nil
        ended.closed(reason)
    }

    override func loopEnds() { close(.local) }
}
