import Hubs
import Primitives
import Rooms
import TestKit
import Testing

@testable import Broker

@Suite(.ownThread(nice: 5)) struct StreamParameterTests {
    @Test func `a stream keeps the charset of its content type`() throws {
        let cluster = try MiniCluster(partitions: 1)
        cluster.run(milliseconds: 2000)
        let client = MiniClient(cluster, on: 1)
        var command = StreamCommand(.create)
        command.options.contentType = "text/plain; charset=utf-8"
        client.perform(.stream(RoomName("s"), command))
        cluster.run(milliseconds: 500)
        let read = client.history("s", limit: 1)
        cluster.run(milliseconds: 500)
        MiniClient.deliver(cluster, [client])
        let stored = try client.histories[read]?.get().stream?.options.contentType
        #expect(stored == command.options.contentType)
    }
}
