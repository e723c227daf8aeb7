import EventLoops
import Glibc
import Locks
import NIOCore
import Primitives
import TestKit
import Testing

/// Frames of a 4-byte little-endian length: echoes each whole frame.
private final class FrameEcho: ByteStreamHandler, @unchecked Sendable {
    let stream: ByteStream
    let log: Log

    /// What the connections of one listener did; loop-confined but for the lock.
    final class Log: Sendable {
        struct Content {
            var offers = 0
            var frames = 0
            var addresses: Set<UInt> = []
            var closed: [StreamCloseReason] = []
            var open = 0
        }
        let content = RankedLock(.registry, Content())
        var closed: [StreamCloseReason] { content.withLock { $0.closed } }
    }

    init(_ stream: ByteStream, _ log: Log) {
        self.stream = stream
        self.log = log
        log.content.withLock { $0.open += 1 }
    }

    func received(_ bytes: UnsafeMutableRawBufferPointer) -> Int {
        var place = 0
        var output: [UInt8] = []
        var frames = 0
        while bytes.count - place >= 4 {
            let length = Int(UInt32(littleEndian: bytes.loadUnaligned(fromByteOffset: place, as: UInt32.self)))
            guard bytes.count - place >= 4 + length else {
                stream.bytesNeeded = 4 + length
                break
            }
            output.append(contentsOf: UnsafeRawBufferPointer(rebasing: bytes[place..<(place + 4 + length)]))
            place += 4 + length
            frames += 1
        }
        let address = UInt(bitPattern: bytes.baseAddress)
        let isWholeRead = bytes.count > 64
        let done = frames
        log.content.withLock {
            $0.offers += 1
            $0.frames += done
            if isWholeRead { $0.addresses.insert(address) }
        }
        if !output.isEmpty {
            stream.write(output)
            stream.flushAtEndOfTurn()
        }
        return place
    }

    func writabilityChanged(_ isWritable: Bool) {}

    func closed(_ reason: StreamCloseReason) {
        log.content.withLock {
            $0.closed.append(reason)
            $0.open -= 1
        }
    }
}

/// Replies to the first bytes with more than the socket can buffer, and then discards the connection.
private final class Quitter: ByteStreamHandler {
    static let size = 64 << 20
    private let stream: ByteStream

    init(_ stream: ByteStream) { self.stream = stream }

    func received(_ bytes: UnsafeMutableRawBufferPointer) -> Int {
        stream.write([UInt8](repeating: 7, count: Quitter.size))
        stream.flush()
        stream.discard()
        return bytes.count
    }

    func writabilityChanged(_ isWritable: Bool) {}
    func closed(_ reason: StreamCloseReason) {}
}

@Suite struct ByteStreamTests {
    /// One system call per socket, and one for all ready sockets if the kernel supports it.
    static let ways: [UringUse] = [.never, .always]

    private func frame(_ body: [UInt8]) -> [UInt8] {
        withUnsafeBytes(of: UInt32(body.count).littleEndian) { Array($0) } + body
    }

    @Test("frames cut anywhere come back whole and in order", arguments: ways)
    func echo(uring: UringUse) async throws {
        let shards = Shards(count: 2, uring: uring)
        let log = FrameEcho.Log()
        let listener = try await Listener.open(ListenerSettings(host: "127.0.0.1", port: 0), on: shards.all) {
            FrameEcho($1, log)
        }
        var random = Xoshiro256(seed: 3)
        for _ in 0..<20 {
            let client = try RawSocket(port: listener.port)
            var sent: [UInt8] = []
            for _ in 0..<30 {
                sent += frame((0..<random.below(3000)).map { _ in UInt8(truncatingIfNeeded: random.next()) })
            }
            sent += frame([UInt8](repeating: 9, count: 300_000))
            var place = 0
            var received: [UInt8] = []
            while place < sent.count {
                let count = min(sent.count - place, 1 + Int(random.below(50_000)))
                #expect(client.send(Array(sent[place..<(place + count)])))
                place += count
            }
            received = client.receiveExactly(sent.count)
            #expect(received == sent)
        }
        #expect(blockUntil { log.closed.count == 20 })
        #expect(log.closed.allSatisfy { $0 == .peer })
        #expect(listener.accepted.value == 20)
        await listener.close()
        try await shards.shutDown()
    }

    @Test("what a discarded stream has not delivered never arrives, and the peer is told", arguments: ways)
    func discarded(uring: UringUse) async throws {
        let shards = Shards(count: 1, uring: uring)
        let listener = try await Listener.open(ListenerSettings(host: "127.0.0.1", port: 0), on: shards.all) {
            Quitter($1)
        }
        let client = try RawSocket(port: listener.port)
        #expect(client.send([1]))
        var received = 0
        var last = client.receive()
        while let more = last, !more.isEmpty {
            received += more.count
            last = client.receive()
        }
        #expect(last == nil, "an error, not the end of the stream")
        #expect(received < Quitter.size)
        await listener.close()
        try await shards.shutDown()
    }

    @Test("a big unfinished frame is offered when it is whole, not once per read", arguments: ways)
    func bytesNeeded(uring: UringUse) async throws {
        let shards = Shards(count: 1, uring: uring)
        let log = FrameEcho.Log()
        let listener = try await Listener.open(ListenerSettings(host: "127.0.0.1", port: 0), on: shards.all) {
            FrameEcho($1, log)
        }
        let client = try RawSocket(port: listener.port)
        let sent = frame([UInt8](repeating: 1, count: 900_000))
        #expect(client.send(sent))
        #expect(client.receiveExactly(sent.count) == sent)
        #expect(log.content.withLock { $0.offers } <= 4)
        await listener.close()
        try await shards.shutDown()
    }

    @Test("incomplete input above the limit closes the stream", arguments: ways)
    func tailBound(uring: UringUse) async throws {
        let shards = Shards(count: 1, uring: uring)
        let log = FrameEcho.Log()
        var settings = ListenerSettings(host: "127.0.0.1", port: 0)
        settings.stream.maxTail = 10_000
        let listener = try await Listener.open(settings, on: shards.all) { FrameEcho($1, log) }
        let client = try RawSocket(port: listener.port)
        _ = client.send(frame([UInt8](repeating: 1, count: 200_000)))
        #expect(blockUntil { log.closed == [.tailOverflow] })
        await listener.close()
        try await shards.shutDown()
    }

    @Test("all connections of a shard read into one buffer that stays where it is")
    func oneReadBuffer() async throws {
        let shards = Shards(count: 1, uring: .never)
        let log = FrameEcho.Log()
        let listener = try await Listener.open(ListenerSettings(host: "127.0.0.1", port: 0), on: shards.all) {
            FrameEcho($1, log)
        }
        let burst = frame([UInt8](repeating: 5, count: 2000))
        do {
            let first = try RawSocket(port: listener.port)
            let second = try RawSocket(port: listener.port)
            let third = try RawSocket(port: listener.port)
            for _ in 0..<50 {
                #expect(first.send(burst) && second.send(burst) && third.send(burst))
                #expect(first.receiveExactly(burst.count).count == burst.count)
                #expect(second.receiveExactly(burst.count).count == burst.count)
                #expect(third.receiveExactly(burst.count).count == burst.count)
            }
            #expect(log.content.withLock { $0.addresses.count } == 1)
        }
        await listener.close()
        try await shards.shutDown()
    }

    /// Records the largest input that it was offered, and handles input slowly.
    private final class Weigher: ByteStreamHandler, @unchecked Sendable {
        let most = Lock(0)
        let taken = Lock(0)
        let microseconds: UInt32
        init(_ microseconds: UInt32) { self.microseconds = microseconds }
        func received(_ bytes: UnsafeMutableRawBufferPointer) -> Int {
            most.withLock { $0 = max($0, bytes.count) }
            taken.withLock { $0 += bytes.count }
            if microseconds > 0 { usleep(microseconds) }
            return bytes.count
        }
        func writabilityChanged(_ isWritable: Bool) {}
        func closed(_ reason: StreamCloseReason) {}
    }

    @Test("a turn takes more than 64 KiB only of a connection whose input is handled quickly")
    func readSize() async throws {
        for (microseconds, isMore) in [(UInt32(0), true), (2000, false)] {
            let shards = Shards(count: 1, uring: .never)
            let weigher = Weigher(microseconds)
            var settings = ListenerSettings(host: "127.0.0.1", port: 0)
            settings.stream.receiveBuffer = 1 << 20
            let listener = try await Listener.open(settings, on: shards.all) { _, _ in weigher }
            let client = try RawSocket(port: listener.port)
            // The kernel has several reads' worth before the first one.
            let isSent = Lock(false)
            shards[0].loop.execute { while !isSent.withLock({ $0 }) { usleep(1000) } }
            #expect(client.send([UInt8](repeating: 1, count: 300_000)))
            isSent.withLock { $0 = true }
            #expect(blockUntil { weigher.taken.withLock { $0 } == 300_000 })
            #expect((weigher.most.withLock { $0 } > 65_536) == isMore)
            await listener.close()
            try await shards.shutDown()
        }
    }

    @Test("finishing sends the last write in full, even if the kernel cannot take it at once", arguments: [9, 300_000])
    func lastWrite(size: Int) async throws {
        let shards = Shards(count: 1)
        let bytes = [UInt8](repeating: 7, count: size) + [1]
        var settings = ListenerSettings(host: "127.0.0.1", port: 0)
        settings.stream.sendBuffer = 32 << 10
        let listener = try await Listener.open(settings, on: shards.all) { _, stream in
            stream.write(bytes)
            stream.finish(linger: .seconds(60))
            return FrameEcho(stream, FrameEcho.Log())
        }
        let isComplete = try RawSocket(port: listener.port).receiveAll() == bytes
        #expect(isComplete)
        await listener.close()
        try await shards.shutDown()
    }

    @Test("a stream knows its peer as a number, and keeps a copy of lent bytes that have to wait")
    func lentBytes() async throws {
        let shards = Shards(count: 1)
        let log = FrameEcho.Log()
        let size = 8 << 20
        let listener = try await Listener.open(ListenerSettings(host: "127.0.0.1", port: 0), on: shards.all) {
            _,
            stream in
            #expect(stream.peerIP == IPAddress("127.0.0.1") && stream.isFromLoopback)
            stream.proxiedAddress = try? SocketAddress(ipAddress: "2001:db8::7", port: 1)
            #expect(stream.peerIP == IPAddress("2001:db8::7") && !stream.isFromLoopback && stream.isSocketLocal)
            var bytes = [UInt8](repeating: 1, count: size)
            bytes.withUnsafeMutableBytes { lent in
                stream.send(copying: UnsafeRawBufferPointer(lent))
                lent.initializeMemory(as: UInt8.self, repeating: 2)
                stream.send(copying: UnsafeRawBufferPointer(rebasing: lent[..<3]))
            }
            return FrameEcho(stream, log)
        }
        let received = try RawSocket(port: listener.port).receiveExactly(size + 3)
        let isIntact = received == [UInt8](repeating: 1, count: size) + [2, 2, 2]
        #expect(isIntact)
        await listener.close()
        try await shards.shutDown()
    }

    @Test("finished streams are closed after their own linger times, although their peers stay")
    func lingering() async throws {
        let shards = Shards(count: 1)
        let log = FrameEcho.Log()
        let peers = Lock<[String]>([])
        let listener = try await Listener.open(ListenerSettings(host: "127.0.0.1", port: 0), on: shards.all) {
            _,
            stream in
            let isPatient = peers.withLock {
                $0.append(stream.peerAddress)
                return $0.count % 4 == 1
            }
            stream.finish(linger: isPatient ? .seconds(3600) : .milliseconds(10))
            return FrameEcho(stream, log)
        }
        let clients = try (0..<8).map { _ in try RawSocket(port: listener.port) }
        #expect(blockUntil { log.closed.count >= 6 })
        await listener.close()
        #expect(log.closed.count == 6)
        let seen = peers.withLock { $0 }
        #expect(seen == clients.map { _ in "127.0.0.1" })
        try await shards.shutDown()
    }

    @Test("a connection that is idle after a burst of 64 KiB holds less than 1 KiB")
    func idleMemory() async throws {
        _ = DescriptorLimit.raise()
        await #expect(processExitsWith: .success) {
            // A process of its own: the heap is not shared with other tests.
            closeInheritedSockets()
            let connections = 400
            let shards = Shards(count: 1, uring: .always)
            let log = FrameEcho.Log()
            let listener = try await Listener.open(ListenerSettings(host: "127.0.0.1", port: 0), on: shards.all) {
                FrameEcho($1, log)
            }
            var clients: [RawSocket] = []
            let burst =
                withUnsafeBytes(of: UInt32(65536).littleEndian) { Array($0) } + [UInt8](repeating: 7, count: 65536)
            var reply = [UInt8](repeating: 0, count: burst.count)
            func exchange(_ client: RawSocket) {
                precondition(client.send(burst))
                var received = 0
                while received < burst.count {
                    let count = reply.withUnsafeMutableBytes { recv(client.descriptor, $0.baseAddress!, $0.count, 0) }
                    precondition(count > 0)
                    received += count
                }
            }
            // Warm: code paths, pools and the shared buffer exist before the measurement.
            for _ in 0..<20 {
                clients.append(try RawSocket(port: listener.port))
                exchange(clients.last!)
            }
            let before = heapInUse()
            for _ in 0..<connections { clients.append(try RawSocket(port: listener.port)) }
            for client in clients { exchange(client) }
            _ = try await shards[0].loop.submit {}.get()
            let each = (heapInUse() - before) / connections
            precondition(each < 1024, "\(each) bytes a connection")
            clients = []
            await listener.close()
            try await shards.shutDown()
        }
    }

    /// Reads nothing after its first byte until it is told to.
    private final class Pausing: ByteStreamHandler, @unchecked Sendable {
        let stream: ByteStream
        let taken: SharedCounter
        init(_ stream: ByteStream, _ taken: SharedCounter) {
            self.stream = stream
            self.taken = taken
        }
        var isPaused = true
        func received(_ bytes: UnsafeMutableRawBufferPointer) -> Int {
            if isPaused {
                stream.pauseReading()
                return 0
            }
            taken.increment(by: UInt64(bytes.count))
            return bytes.count
        }
        func writabilityChanged(_ isWritable: Bool) {}
        func closed(_ reason: StreamCloseReason) {}
        func resume() {
            isPaused = false
            stream.resumeReading()
        }
    }

    @Test("a paused stream leaves its input in the kernel and gets all of it after it resumes", arguments: ways)
    func pausing(uring: UringUse) async throws {
        let shards = Shards(count: 1, uring: uring)
        let taken = SharedCounter()
        let handlers = RankedLock<[Pausing]>(.registry, [])
        let box = Box(handlers)
        let listener = try await Listener.open(ListenerSettings(host: "127.0.0.1", port: 0), on: shards.all) {
            let handler = Pausing($1, taken)
            box.value.withLock { $0.append(handler) }
            return handler
        }
        let client = try RawSocket(port: listener.port)
        // More than the socket's buffers hold.
        let total = 16 << 20
        async let upload: Void = Task.detached {
            onThreads(1) { _ in client.send([UInt8](repeating: 3, count: total)) }
        }.value
        #expect(blockUntil { box.value.withLock { !$0.isEmpty } })
        usleep(100_000)
        #expect(taken.value == 0)
        let handler = try #require(box.value.withLock { $0.first })
        shards[0].loop.execute { handler.resume() }
        await upload
        #expect(blockUntil { taken.value == UInt64(total) })
        await listener.close()
        try await shards.shutDown()
    }

    private final class Box: Sendable {
        let value: RankedLock<[Pausing]>
        init(_ value: consuming RankedLock<[Pausing]>) { self.value = value }
    }

    /// The first of its group to be called pauses the second and closes the third.
    // `@unchecked`: confined to the loop, the group as well.
    private final class Unkind: ByteStreamHandler, @unchecked Sendable {
        // `@unchecked`: see above.
        final class Group: @unchecked Sendable {
            var members: [Unkind] = []
            var isDone = false
        }
        let stream: ByteStream
        let group: Group
        var input: [UInt8] = []
        init(_ stream: ByteStream, _ group: Group) {
            self.stream = stream
            self.group = group
            group.members.append(self)
        }
        func received(_ bytes: UnsafeMutableRawBufferPointer) -> Int {
            input += bytes
            guard !group.isDone else { return bytes.count }
            group.isDone = true
            let others = group.members.filter { $0 !== self }
            others[0].stream.pauseReading()
            others[1].stream.close()
            return bytes.count
        }
        func writabilityChanged(_ isWritable: Bool) {}
        func closed(_ reason: StreamCloseReason) {}
    }

    @Test(
        "a stream that is paused or closed by another stream's handler receives nothing more in that turn",
        arguments: ways
    )
    func turnOfMany(uring: UringUse) async throws {
        let shards = Shards(count: 1, uring: uring)
        let loop = shards[0].loop
        let group = Unkind.Group()
        let listener = try await Listener.open(ListenerSettings(host: "127.0.0.1", port: 0), on: shards.all) {
            Unkind($1, group)
        }
        let clients = try (0..<3).map { _ in try RawSocket(port: listener.port) }
        while try await loop.submit({ group.members.count }).get() < 3 { usleep(1000) }
        // The loop finds all three ready at once.
        let isSent = SharedCounter()
        loop.execute { while isSent.value == 0 { usleep(1000) } }
        for (index, client) in clients.enumerated() { #expect(client.send([UInt8(index)])) }
        isSent.increment()
        while try await loop.submit({ group.isDone }).get() == false { usleep(1000) }
        usleep(50_000)
        let heard = try await loop.submit { group.members.filter { !$0.input.isEmpty }.count }.get()
        #expect(heard == 1)
        try await loop.submit { for member in group.members { member.stream.resumeReading() } }.get()
        #expect(
            blockUntil { (try? loop.submit { group.members.filter { !$0.input.isEmpty }.count }.wait()) == 2 },
            "what the paused one was sent is not lost"
        )
        #expect(try await loop.submit { group.members.allSatisfy { $0.input.count <= 1 } }.get())
        await listener.close()
        try await shards.shutDown()
    }

    @Test("queued output is sent whole and in order, on each of many streams", arguments: ways)
    func slowReaders(uring: UringUse) async throws {
        let shards = Shards(count: 1, uring: uring)
        let shard = shards[0]
        let log = FrameEcho.Log()
        let streams = Lock<[ByteStream]>([])
        let listener = try await Listener.open(ListenerSettings(host: "127.0.0.1", port: 0), on: shards.all) {
            let stream = $1
            streams.withLock { $0.append(stream) }
            return FrameEcho(stream, log)
        }
        let clients = try (0..<70).map { _ in try RawSocket(port: listener.port) }
        #expect(blockUntil { streams.withLock { $0.count } == clients.count })
        let all = streams.withLock { $0 }
        let rounds = 500
        let size = 8000
        // Many times what the sockets hold, half of it as replies, half as messages to many.
        let isWritten = SharedCounter()
        try await loopHook(shard) {
            let round = isWritten.value
            guard round < rounds else { return }
            let bytes = [UInt8](repeating: UInt8(truncatingIfNeeded: round), count: size)
            for stream in all {
                if round % 2 == 0 {
                    stream.send(bytes)
                } else {
                    stream.write(bytes)
                    stream.flush()
                }
            }
            isWritten.increment()
            shard.setNeeds(.flush)
        }
        #expect(blockUntil { isWritten.value == rounds })
        var expected: [UInt8] = []
        for round in 0..<rounds { expected += [UInt8](repeating: UInt8(truncatingIfNeeded: round), count: size) }
        for client in clients {
            let received = client.receiveExactly(expected.count)
            #expect(received.count == expected.count && memcmp(received, expected, expected.count) == 0)
        }
        await listener.close()
        try await shards.shutDown()
    }

    private func loopHook(_ shard: Shard, _ work: @escaping @Sendable () -> Void) async throws {
        try await shard.loop.submit {
            shard.atEndOfTurn(.flush, work)
            shard.setNeeds(.flush)
        }.get()
    }

    /// Writes a reply and closes the connection while the peer is still sending.
    private final class Refusing: ByteStreamHandler {
        let stream: ByteStream
        init(_ stream: ByteStream) { self.stream = stream }
        func received(_ bytes: UnsafeMutableRawBufferPointer) -> Int {
            stream.write(Array("no, because".utf8))
            stream.finish()
            return bytes.count
        }
        func writabilityChanged(_ isWritable: Bool) {}
        func closed(_ reason: StreamCloseReason) {}
    }

    @Test("a finished stream's final output reaches a peer that is still sending", arguments: ways)
    func lastWords(uring: UringUse) async throws {
        let shards = Shards(count: 1, uring: uring)
        let listener = try await Listener.open(ListenerSettings(host: "127.0.0.1", port: 0), on: shards.all) {
            Refusing($1)
        }
        for _ in 0..<20 {
            let client = try RawSocket(port: listener.port)
            #expect(client.send([UInt8](repeating: 1, count: 40_000)))
            #expect(client.receiveAll() == Array("no, because".utf8))
        }
        await listener.close()
        try await shards.shutDown()
    }

    @Test("a dialled stream talks to a listener, and a refused port is reported once", arguments: ways)
    func dialling(uring: UringUse) async throws {
        // `@unchecked`: confined to the stream's loop.
        final class Caller: ByteStreamHandler, @unchecked Sendable {
            let stream: ByteStream
            let received = SharedCounter()
            init(_ stream: ByteStream) {
                self.stream = stream
                stream.write([3, 0, 0, 0, 1, 2, 3])
                stream.flush()
            }
            func received(_ bytes: UnsafeMutableRawBufferPointer) -> Int {
                received.increment(by: UInt64(bytes.count))
                return bytes.count
            }
            func writabilityChanged(_ isWritable: Bool) {}
            func closed(_ reason: StreamCloseReason) {}
        }
        let shards = Shards(count: 1, uring: uring)
        let shard = shards[0]
        let log = FrameEcho.Log()
        let listener = try await Listener.open(ListenerSettings(host: "127.0.0.1", port: 0), on: shards.all) {
            FrameEcho($1, log)
        }
        let callers = Lock<[Caller]>([])
        let failures = SharedCounter()
        try await shard.loop.submit {
            Dialer.connect(from: shard, host: "127.0.0.1", port: listener.port) { stream in
                let caller = Caller(stream)
                callers.withLock { $0.append(caller) }
                return caller
            } failed: { _ in
                failures.increment()
            }
        }.get()
        #expect(blockUntil { callers.withLock { $0.first?.received.value } == 7 })
        #expect(failures.value == 0)
        await listener.close()
        // Bound but not listening: a connection is refused, and nobody else can take the port.
        let silent = try RawSocket(boundTo: 0)
        defer { withExtendedLifetime(silent) {} }
        let port = silent.localPort
        try await shard.loop.submit {
            Dialer.connect(from: shard, host: "127.0.0.1", port: port) { stream in
                Caller(stream)
            } failed: { _ in
                failures.increment()
            }
        }.get()
        #expect(blockUntil { failures.value == 1 })
        try await shards.shutDown()
    }
}
