import Broker
import Hubs
import Primitives
import Rooms
import TestKit
import Testing

@Suite("The results of publishes", .ownThread(nice: 5))
struct PublishResultTests {
    @Test("partitions and relays that share a shard's lists each get their own results", arguments: [1, 40, 5000])
    func sharedLists(count: Int) throws {
        let cluster = try MiniCluster(nodes: 3, partitions: 4)
        cluster.run(milliseconds: 1000)
        let clients = (1...3).map { MiniClient(cluster, on: $0) }
        var sent: [(client: MiniClient, room: String, command: UInt64, text: String)] = []
        for _ in 0..<2 {
            for number in 0..<count {
                let (client, room) = (clients[count > 100 ? 0 : number % 3], "room\(count > 100 ? 0 : number % 7)")
                let text = "\(sent.count)"
                sent.append((client, room, client.publish(room, text), text))
            }
            cluster.run(milliseconds: 50)
            MiniClient.deliver(cluster, clients)
        }
        let names = Set(sent.map(\.room)).sorted()
        let stored = try names.map { name -> [Publication] in
            let broker = cluster.broker(try #require(cluster.owner(of: name)))
            let state = try #require(broker.partitionState(broker.partition(of: RoomName(name))))
            let from = max(101, state.head(of: RoomName(name)).next) - 100
            guard case .publications(let newest) = state.read(RoomName(name), from: from, limit: 100, maxBytes: .max)
            else { return [] }
            return newest
        }
        for (name, newest) in zip(names, stored) {
            var texts: [UInt64: String] = [:]
            for row in sent where row.room == name {
                guard case .success(.appended(let position))? = row.client.published[row.command] else { continue }
                texts[position.offset] = row.text
            }
            #expect(texts.count == sent.count { $0.room == name } && !newest.isEmpty)
            for publication in newest {
                let payload = try MessageBody(decoding: publication.body).payload
                #expect(String(decoding: payload, as: UTF8.self) == texts[publication.offset])
            }
        }
    }
}
