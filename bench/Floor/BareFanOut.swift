import Glibc

/// A fan-out without a server: one thread sends the same bytes to many sockets, and does nothing else.
enum BareFanOut {
    /// Returns the sender's CPU time per write, in microseconds. As in `FanoutRound`, another thread reads all sockets,
    /// and a round begins when the last one has arrived everywhere.
    static func measure(sockets: Int, bytes: Int, seconds: Double) throws -> Double {
        let epoll = try Epoll()
        defer { epoll.close() }
        let links = try connectedPairs(count: sockets)
        defer { for link in links { _ = (close(link.near), close(link.far)) } }
        for link in links {
            guard epoll.add(link.near, token: Int(link.near), .read) else { throw BenchError("epoll: \(lastError())") }
        }
        let sender = BackgroundTask { [targets = links.map(\.far)] in try serve(targets, bytes: bytes) }
        let deadline = Clock.now() + UInt64(seconds * 1e9)
        let reading = Result {
            repeat {
                _ = send(links[0].near, "!", 1, Int32(MSG_NOSIGNAL))
                try read(sockets * bytes, from: epoll)
            } while Clock.now() < deadline
        }
        for link in links { shutdown(link.far, Int32(SHUT_RDWR)) }
        let cost = try sender.wait()
        try reading.get()
        return cost
    }

    /// Sends a round for each byte that arrives at the first socket.
    private static func serve(_ sockets: [Int32], bytes: Int) throws -> Double {
        let message = [UInt8](repeating: 1, count: bytes)
        var (request, writes, time) = (UInt8(0), 0, timespec())
        while recv(sockets[0], &request, 1, 0) == 1 {
            guard sockets.allSatisfy({ send($0, message, bytes, Int32(MSG_NOSIGNAL)) == bytes }) else {
                throw BenchError("cannot send on loopback: \(lastError())")
            }
            writes += sockets.count
        }
        clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
        return (Double(time.tv_sec) * 1e6 + Double(time.tv_nsec) / 1e3) / Double(writes)
    }

    private static func read(_ total: Int, from epoll: Epoll) throws {
        let size = 64 << 10
        var (buffer, left) = ([UInt8](repeating: 0, count: size), total)
        while left > 0 {
            let ready = epoll.wait(milliseconds: 10_000)
            guard ready > 0 else { throw BenchError("a bare fan-out has stalled") }
            for index in 0..<ready {
                let count = recv(Int32(epoll.event(index).token), &buffer, size, 0)
                guard count > 0 else { throw BenchError("cannot receive on loopback: \(lastError())") }
                left -= count
            }
        }
    }
}
