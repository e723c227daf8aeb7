import EventLoops
import NIOCore
import Primitives
import SystemOpenSSL
import TestKit
import Testing

@Suite(.enabled(if: Certificates.canBeMade, "needs openssl")) struct TLSStreamTests {
    /// Echoes one byte per turn, and pauses in between. Never consumes a zero. Confined to its loop.
    private final class SlowEcho: ByteStreamHandler, @unchecked Sendable {
        let stream: any ByteStreamOutput
        let shard: Shard
        let closes: SharedCounter
        var owesAnswer = false

        init(_ stream: any ByteStreamOutput, _ shard: Shard, _ closes: SharedCounter) {
            self.stream = stream
            self.shard = shard
            self.closes = closes
        }

        func received(_ bytes: UnsafeMutableRawBufferPointer) -> Int {
            guard bytes[0] != 0 else { return 0 }
            stream.send([bytes[0]])
            owesAnswer = bytes.count > 1
            guard owesAnswer else { return 1 }
            stream.pauseReading()
            shard.loop.execute { self.stream.resumeReading() }
            return 1
        }
        func writabilityChanged(_ isWritable: Bool) {}
        func closed(_ reason: StreamCloseReason) { closes.increment() }
    }

    @Test("a paused handler gets all input before the client's end, and unfinished input is bounded")
    func pausesAndBounds() async throws {
        let (files, shards, closes) = (try Certificates(), Shards(count: 1), SharedCounter())
        let context = try TLSContext(serving: [(files.path("server.crt"), files.path("server.key"))])
        let tls = ClientTLS(context, isRequired: true)
        var settings = ListenerSettings(host: "127.0.0.1", port: 0)
        settings.stream.maxTail = 1000
        let listener = try await Listener.open(settings, on: shards.all) { shard, stream in
            TLSStream.accept(stream, tls, refusal: "") { SlowEcho($0, shard, closes) }
        }
        for (message, isEchoed) in [([1, 2, 3], true), ([UInt8](repeating: 0, count: 1001), false)] {
            let socket = try RawSocket(port: listener.port, readTimeout: 30)
            let session = try TLSSession(connecting: TLSContext(authorities: files.path("ca.crt")))
            var plain: [UInt8] = []
            try session.start()
            try session.send(message)
            socket.send(session.takeOutput())
            while !session.isConnected, let bytes = socket.receive(), !bytes.isEmpty {
                try bytes.withUnsafeBytes { try session.receive($0, into: &plain) }
            }
            if isEchoed { session.end() }
            socket.send(session.takeOutput())
            try socket.receiveAll().withUnsafeBytes { try session.receive($0, into: &plain) }
            #expect(plain == (isEchoed ? message : []) && session.hasPeerEnded == isEchoed)
            #expect(blockUntil { closes.value == (isEchoed ? 1 : 2) })
            withExtendedLifetime(socket) {}
        }
        await listener.close()
        try await shards.shutDown()
    }
}
