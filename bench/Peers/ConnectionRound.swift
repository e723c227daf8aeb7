/// Crowds of WebSockets that connect to one server, subscribe and close, one crowd after the other.
struct ConnectionRound {
    /// For each connection.
    let cpuMicroseconds: Double
    /// The same without the close, which is mostly the kernel's work at any server, and so hides their differences.
    let openingMicroseconds: Double
    let kernelShare: Double?
    /// The server's growth for each connection of the first crowd.
    let bytes: Double

    /// Runs the round, for one crowd or at least `seconds`. The first crowd idles for `settle` seconds.
    init(_ contender: Contender, room: String, count: Int, inFlight: Int = 256, seconds: Double, settle: Double = 0)
        throws
    {
        let server = contender.deployment.servers[0]
        let (before, descriptors) = (Double(server.ownBytes()), server.descriptorCount())
        let (meter, start) = (ProcessorMeter([server]), Clock.now())
        var (growth, opening, total) = (0.0, 0.0, 0)
        repeat {
            let spent = meter.microseconds
            let loop = try Subscribers.connect(count, to: contender, room: room, inFlight: inFlight)
            opening += meter.microseconds - spent
            if total == 0 {
                _ = loop.turn(seconds: settle) { false }
                growth = Double(server.ownBytes()) - before
            }
            loop.closeAll()
            guard loop.turn(seconds: 20, until: { server.descriptorCount() < descriptors + 10 }), server.isRunning
            else { throw BenchError("\(contender.name) did not close its connections:\n\(server.logTail())") }
            total += count
        } while Clock.seconds(since: start) < seconds
        cpuMicroseconds = meter.microseconds / Double(total)
        kernelShare = meter.kernelShare
        bytes = growth / Double(count)
        openingMicroseconds = opening / Double(total)
    }
}
