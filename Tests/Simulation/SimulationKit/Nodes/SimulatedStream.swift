import Primitives
import RESPServer
import Sessions

/// The client's end of a `SimulatedStream`.
protocol StreamClient: AnyObject {
    /// How long the client waits before it reads.
    var readingPause: Interval { get }
    func receive(_ bytes: [UInt8], from stream: SimulatedStream)
    /// The connection has closed.
    func ended(_ stream: SimulatedStream)
}

/// A connection between a client and a node. The socket buffers hold a bounded number of bytes, and the client reads at
/// its own pace.
///
/// The server's end is used from events of its node only, the client's end from those of the client.
final class SimulatedStream: ByteStreamOutput {
    /// The size of the socket buffers, and how much may queue beyond them before the stream becomes unwritable.
    private static let kernelBytes = 4096
    private static let highWater = 2048

    private unowned let simulation: Simulation
    let connection: Connection
    private unowned let client: any StreamClient
    private var handler: (any ByteStreamHandler)?

    // From the server to the client.
    private var unsent: [UInt8] = []
    private var sent: [UInt8] = []
    private var isWritable = true
    private var isReadDue = false
    private var isFinishing = false

    // From the client to the server.
    private var input: [UInt8] = []
    private var isPaused = false
    private var isOffering = false
    private(set) var isClosed = false

    var bytesNeeded = 1
    var queuedBytes: Int { unsent.count }
    var isFromLoopback: Bool { false }
    /// Simulated clients never half-close.
    var hasEnded: Bool { false }

    init(_ simulation: Simulation, _ connection: Connection, _ client: any StreamClient) {
        self.simulation = simulation
        self.connection = connection
        self.client = client
    }

    // MARK: The server's end

    /// `handler` is nil when the node refuses the connection.
    func accepted(by handler: (any ByteStreamHandler)?) {
        self.handler = handler
        if handler == nil { close() }
    }

    /// Receives bytes from the client.
    func receive(_ bytes: [UInt8]) {
        guard !isClosed, !isFinishing else { return }
        input += bytes
        offer()
    }

    private func offer() {
        guard let handler, !isPaused, !isOffering, !isClosed, input.count >= bytesNeeded else { return }
        isOffering = true
        bytesNeeded = 1
        var taken = input
        input = []
        let consumed = taken.withUnsafeMutableBytes { handler.received($0) }
        input = Array(taken[consumed...])
        isOffering = false
        if isClosed { tellClosed(.local) }
    }

    func write(_ bytes: [UInt8]) {
        guard !isClosed, !isFinishing else { return }
        unsent += bytes
        if isWritable, unsent.count > SimulatedStream.highWater {
            isWritable = false
            handler?.writabilityChanged(false)
        }
    }

    func flush() {
        let count = min(unsent.count, SimulatedStream.kernelBytes - sent.count)
        guard !isClosed, count > 0 else { return }
        sent += unsent.prefix(count)
        unsent.removeFirst(count)
        expectRead()
    }

    func send(_ bytes: [UInt8]) {
        write(bytes)
        flush()
    }

    func flushAtEndOfTurn() { flush() }

    /// The client has read, which frees space in the socket buffers.
    func spaceFreed() {
        flush()
        guard !isClosed, !isWritable, unsent.count < SimulatedStream.highWater / 2 else { return }
        isWritable = true
        handler?.writabilityChanged(true)
    }

    func pauseReading() { isPaused = true }

    func resumeReading() {
        isPaused = false
        connection.atEdge(after: .zero) { [self] _ in offer() }
    }

    func close() { end(.local) }

    func finish(linger: Interval) {
        flush()
        isFinishing = true
        input = []
        connection.atEdge(after: linger) { [self] _ in end(.local) }
    }

    private func end(_ reason: StreamCloseReason) {
        guard !isClosed else { return }
        isClosed = true
        if !isOffering { tellClosed(reason) }
        expectRead()
    }

    private func tellClosed(_ reason: StreamCloseReason) {
        let last = handler
        handler = nil
        last?.closed(reason)
    }

    /// The kernel reports that the client has disconnected or died.
    func peerIsGone() { end(.peer) }

    // MARK: The client's end

    private func expectRead() {
        guard !isReadDue else { return }
        isReadDue = true
        simulation.after(client.readingPause) { [self] in
            isReadDue = false
            let bytes = sent
            sent = []
            let hasEnded = isClosed || isFinishing && unsent.isEmpty
            connection.atEdge(after: .microseconds(50)) { [self] _ in spaceFreed() }
            client.receive(bytes, from: self)
            if hasEnded { client.ended(self) }
        }
    }

    /// Sends bytes to the server.
    func submit(_ bytes: [UInt8]) {
        connection.atEdge(after: simulation.browserRandom.microseconds(20...1500)) { [self] _ in
            receive(bytes)
        }
    }
}

/// A shard's thread in virtual time, as its connections see it.
final class SimulatedLoop: EdgeLoop, RESPLoop {
    private unowned let node: SimulatedNode
    private let shard: Int
    private var random: Xoshiro256
    var isFlushDue = false

    init(_ node: SimulatedNode, shard: Int, seed: UInt64) {
        self.node = node
        self.shard = shard
        random = Xoshiro256(seed: seed)
    }

    var now: Instant { node.now }
    var wall: Timestamp { node.wall }
    /// The simulation settles brokers after every event.
    func needsSettling() {}
    func needsFlush() { isFlushDue = true }
    func execute(_ body: @escaping @Sendable () -> Void) {
        node.cluster.schedule(node, .edge(shard: shard) { _ in body() }, after: .microseconds(20))
    }

    func randomNumber() -> UInt64 { random.next() }
    func sha1(_ bytes: [UInt8]) -> [UInt8] { SimulatedLoop.digest(bytes) }

    /// Stands in for SHA-1 at both ends: the handshake compares twenty bytes.
    static func digest(_ bytes: [UInt8]) -> [UInt8] {
        var hash: UInt64 = 0
        return (0..<20).map { place in
            for byte in bytes { hash = SplitMix64.mix(hash ^ UInt64(byte) ^ UInt64(place) << 32) }
            return UInt8(truncatingIfNeeded: hash)
        }
    }
}
