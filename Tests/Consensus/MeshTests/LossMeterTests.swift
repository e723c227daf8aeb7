import Primitives
import TestKit
import Testing

@testable import Cluster

@Suite struct LossMeterTests {
    private struct Connection {
        var meter = LossMeter()
        var sample = LossMeter.Sample(sent: .max - 50, lost: .max, acknowledgedBytes: 1)
        var now = Instant.zero

        var isLossy: Bool { meter.isLossy(at: now) }

        mutating func step(sent: UInt32, lost: Int32 = 0, isAcknowledged: Bool = true) {
            sample.sent &+= sent
            sample.lost &+= UInt32(bitPattern: lost)
            if isAcknowledged { sample.acknowledgedBytes += 1 }
            now = now + LossMeter.interval
            meter.note(sample, at: now)
        }
    }

    @Test("losing a fifth is noticed within 40 segments, however clean the past, and remembered for 15 s")
    func heavyLoss() {
        var connection = Connection()
        connection.step(sent: 100_000)
        for _ in 0..<8 { connection.step(sent: 5, lost: 1) }
        #expect(connection.isLossy)
        for _ in 0..<749 { connection.step(sent: 5) }
        #expect(connection.isLossy)
        connection.step(sent: 5)
        #expect(!connection.isLossy)
    }

    @Test("a busy link is judged by its share of losses", arguments: [(10, false), (100, true)] as [(Int32, Bool)])
    func busy(lost: Int32, isLossy: Bool) {
        var connection = Connection()
        for _ in 0..<10 { connection.step(sent: 1000, lost: lost) }
        #expect(connection.isLossy == isLossy)
    }

    @Test("a connection is renewed if it is older than the last loss, but only once in ten minutes")
    func renewal() {
        var meter = LossMeter()
        let answers = [15, 16, 615, 616].map {
            meter.startRenewal(ofConnectionFrom: .zero, at: Instant.zero + .seconds($0))
        }
        #expect(answers == [false, true, false, true])
    }

    @Test("light loss, an interruption and needless retransmissions do not count")
    func harmless() {
        var connection = Connection()
        for _ in 0..<100 { connection.step(sent: 25, lost: 1) }
        for _ in 0..<10 { connection.step(sent: 1, lost: 1, isAcknowledged: false) }
        connection.step(sent: 10, lost: 10)
        for turn in 0..<100 { connection.step(sent: 1, lost: turn % 2 == 0 ? 1 : -1) }
        #expect(!connection.isLossy)
    }

    @Test("the kernel's counters are read from the right places")
    func kernel() throws {
        let listener = try RawSocket(listeningOn: 0)
        let client = try RawSocket(port: listener.localPort)
        let server = try #require(listener.accept())
        for _ in 0..<3 {
            client.send([UInt8](repeating: 0, count: 100))
            server.send(server.receiveExactly(100))
            _ = client.receiveExactly(100)
        }
        // Sandboxes with a network stack of their own report too little.
        guard let sample = LossMeter.Sample(socket: client.descriptor) else { return }
        #expect(sample.sent == 3 && sample.lost == 0)
        #expect((300...301).contains(sample.acknowledgedBytes))
    }

    @Test("a new connection counts from zero, and is lossy from its fifth loss in a row")
    func threshold() {
        var meter = LossMeter()
        meter.note(LossMeter.Sample(sent: 1000, lost: 0, acknowledgedBytes: 9), at: .zero)
        meter.beginConnection()
        for lost in UInt32(1)...5 {
            #expect(!meter.isLossy(at: .zero))
            meter.note(LossMeter.Sample(sent: 0, lost: lost, acknowledgedBytes: lost), at: .zero)
        }
        #expect(meter.isLossy(at: .zero))
    }
}
