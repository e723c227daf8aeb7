import Hubs
import Primitives
import Rooms
import TestKit
import Testing

@testable import Broker

/// A session that changes the messages of one room, and keeps what it reads of them as an application would.
private final class FoldingClient {
    static let room = RoomName("doc:a")

    let cluster: MiniCluster
    let number: Int
    let session: SessionID
    private(set) var texts: [UInt64: String] = [:]
    private(set) var position = Position(epoch: 0, offset: 0)
    private(set) var roomID: HubRoomID = -1
    private(set) var errors: [RequestError] = []
    private(set) var pages: [[UInt64]] = []
    private(set) var gaps = 0

    var hub: Hub { cluster.broker(number).hub }
    var token: RequestToken { RequestToken(session: session, command: 1) }

    init(_ cluster: MiniCluster, on number: Int) {
        self.cluster = cluster
        self.number = number
        session = cluster.broker(number).hub.openSession()!
    }

    func post(_ text: String) {
        let body = MessageBody(payload: ArraySlice(text.utf8), isJSON: false)
        hub.publish(token, room: FoldingClient.room, body: body.encoded()[...])
    }

    func append(_ text: String, to offset: UInt64, in room: RoomName = FoldingClient.room) {
        var body = MessageBody(payload: ArraySlice(text.utf8), isJSON: false)
        body.change = MessageChange(.append, of: offset)
        hub.change(token, PublishCommand(room, changing: body, ChangeTerms(), by: Author(.backend)))
    }

    func follow(from position: Position? = nil, in room: RoomName = FoldingClient.room) {
        var options = SubscribeOptions(recover: position)
        options.fold()
        hub.subscribe(token, room: room, options: options)
    }

    /// Lets time pass, and takes the node's directives. There must be one client per node.
    func wait(milliseconds: Int = 300) {
        cluster.run(milliseconds: milliseconds)
        for (directive, live) in cluster.takeEdge(number) {
            switch directive {
            case .published(_, .failure(let error)), .subscribed(_, _, .failure(let error)),
                .history(_, _, .failure(let error)):
                errors.append(error)
            case .subscribed(_, _, .success(let result)):
                roomID = result.room
                position = Position(epoch: result.epoch, offset: result.offset)
                if result.gap != nil { gaps += 1 }
                take(result.publications)
            case .history(_, _, .success(let page)): pages.append(page.publications.map(\.offset))
            case .broadcast(_, let publication): if live.contains(session.slot) { take([publication]) }
            case .publications(_, _, let publications): take(publications)
            case .gap: gaps += 1
            default: break
            }
        }
    }

    private func take(_ publications: [Publication]) {
        for publication in publications {
            guard let message = try? MessageBody(decoding: publication.body) else { continue }
            let isNew = publication.offset > position.offset
            #expect(isNew)
            position.offset = publication.offset
            let text = String(decoding: message.payload, as: UTF8.self)
            let offset = message.change?.message ?? publication.offset
            let before: String = message.change?.kind == .append ? texts[offset] ?? "unknown" : ""
            texts[offset] = before + text
        }
    }

    /// Continues as if everything from an offset on had not fitted into the connection's queue.
    func rewind(to offset: UInt64, losing lost: [UInt64]) {
        hub.pause(session, roomID, nextOffset: offset)
        position.offset = offset - 1
        for message in lost { texts[message] = nil }
    }
}

@Suite(.ownThread(nice: 5)) struct FoldedReadTests {
    /// Pages have two messages, and rooms retain ten.
    private func start(memory: Int = 1 << 20) throws -> MiniCluster {
        let policy = NamespacePolicy(prefix: Array("doc:".utf8), retentionCount: 10, edits: EditRules())
        let cluster = try MiniCluster(partitions: 1) { (settings: inout BrokerSettings) in
            settings.hub.namespaces = NamespaceTable([policy])
            settings.hub.historyLimit = 2
            settings.foldedBytesPerPartition = memory
        }
        cluster.run(milliseconds: 2000)
        return cluster
    }

    @Test("on a standby, which may lack a change that made the client skip a message, a subscription starts over")
    func standby() throws {
        let cluster = try start()
        let (writer, reader) = (FoldingClient(cluster, on: 1), FoldingClient(cluster, on: 2))
        for text in ["a", "b"] { writer.post(text) }
        writer.follow()
        writer.wait()
        reader.hub.writeRefusal = .standby(primary: "")
        reader.follow(from: writer.position)
        reader.wait()
        #expect(reader.texts == [1: "a", 2: "b"] && reader.gaps == 1)
    }

    @Test(
        "a folded subscription has the exact text, whenever it starts and through a failover",
        arguments: [false, true]
    )
    func following(spills: Bool) throws {
        let cluster = try spills ? start(memory: 0) : start()
        let owner = try #require(cluster.owner(of: "doc:a"))
        let others = [1, 2, 3].filter { $0 != owner }
        let (writer, reader) = (FoldingClient(cluster, on: others[0]), FoldingClient(cluster, on: others[1]))
        for text in ["", "b", "c", "d", "e"] { writer.post(text) }
        var answer = ""
        for step in 0..<60 {
            writer.append("\(step),", to: 1)
            answer += "\(step),"
            if step == 25 { reader.follow() }
            if step == 40 { cluster.kill(owner) }
            if step == 41 { reader.wait(milliseconds: 3000) }
            if step % 2 == 0 { cluster.settle(times: 1) } else { reader.wait(milliseconds: 10) }
        }
        writer.wait()
        reader.wait()
        let expected: [UInt64: String] = [1: answer, 2: "b", 3: "c", 4: "d", 5: "e"]
        #expect(reader.texts == expected)
        #expect(reader.gaps == 0 && reader.errors.isEmpty && writer.errors.isEmpty)
    }

    @Test("changes to spilled messages keep their order among a client's publishes, and every replica frees the memory")
    func spilled() throws {
        let cluster = try start(memory: 0)
        let (writer, reader) = (FoldingClient(cluster, on: 1), FoldingClient(cluster, on: 2))
        for text in ["a", "b"] { writer.post(text) }
        writer.wait()
        writer.append("1", to: 1)
        writer.post("c")
        for (piece, offset) in [("2", 1), ("3", 2), ("4", 4), ("5", 1)] { writer.append(piece, to: UInt64(offset)) }
        writer.wait()
        let memory = [1, 2, 3].map { cluster.broker($0).partitionState(PartitionID(0))?.residentFoldedBytes }
        #expect(memory == [0, 0, 0])
        reader.follow()
        reader.wait()
        #expect(reader.texts == [1: "a125", 2: "b3", 4: "c4"])
        #expect(reader.errors.isEmpty && writer.errors.isEmpty)
    }

    @Test("a position in the middle of the folded messages continues with whole ones, after a reconnect or a pause")
    func resuming() throws {
        let cluster = try start()
        let (writer, reader) = (FoldingClient(cluster, on: 1), FoldingClient(cluster, on: 2))
        for text in ["a", "b", "c"] { writer.post(text) }
        writer.append("1", to: 1)
        writer.wait()
        reader.follow(from: Position(epoch: 0, offset: 3))
        reader.wait()
        #expect(reader.texts == [1: "a1"])
        reader.rewind(to: 4, losing: [1])
        writer.append("2", to: 1)
        reader.wait()
        #expect(reader.texts.isEmpty)
        reader.hub.sessionWritable(reader.session)
        reader.wait()
        writer.append("3", to: 1)
        reader.wait()
        #expect(reader.texts == [1: "a123"])
        #expect(reader.position.offset == 6 && reader.gaps == 0)
    }

    @Test("a position before a message that has expired starts with a gap")
    func gap() throws {
        let client = FoldingClient(try start(), on: 1)
        for number in 1...12 { client.post("\(number)") }
        client.wait()
        client.follow(from: Position(epoch: 0, offset: 1))
        client.wait()
        #expect(client.gaps == 1 && client.texts.count == 10)
    }

    @Test("a folded history is read in pages, in both directions")
    func history() throws {
        let client = FoldingClient(try start(), on: 1)
        client.post("a")
        client.append("1", to: 1)
        for text in ["b", "c"] { client.post(text) }
        client.wait()
        let reads: [(since: UInt64?, reverse: Bool)] = [(nil, false), (3, false), (nil, true), (3, true)]
        for (offset, reverse) in reads {
            let since = offset.map { Position(epoch: 0, offset: $0) }
            client.hub.foldedHistory(client.token, room: FoldingClient.room, since: since, limit: 9, reverse: reverse)
            client.wait()
        }
        let expected: [[UInt64]] = [[1, 3], [4], [4, 3], [1]]
        #expect(client.pages == expected)
    }

    @Test("a message is never refused as expired while its room becomes editable", arguments: 0...6)
    func becomingEditable(hops: Int) throws {
        let cluster = try MiniCluster(nodes: 1, partitions: 1)
        cluster.run(milliseconds: 2000)
        let client = FoldingClient(cluster, on: 1)
        client.post("a")
        client.wait()
        var settings = cluster.broker(1).settings.shared
        settings.namespaces = NamespaceTable([NamespacePolicy(prefix: Array("doc:".utf8), edits: EditRules())])
        cluster.broker(1).onSettingsReloaded(settings, keyedRooms: client.hub.keyedRooms)
        cluster.settle(times: hops)
        client.append("b", to: 1)
        client.wait()
        if client.errors == [.refused(.changeRefused(.loading))] {
            client.append("b", to: 1)
        } else {
            #expect(client.errors.isEmpty)
        }
        client.wait()
        client.follow()
        client.wait()
        #expect(client.texts == [1: "ab"])
    }

    @Test("changes and folded reads need an editable namespace")
    func refusals() throws {
        let client = FoldingClient(try start(), on: 1)
        let room = RoomName("other")
        client.append("1", to: 1, in: room)
        client.follow(in: room)
        client.hub.foldedHistory(client.token, room: room, since: nil, limit: 1, reverse: false)
        client.wait()
        let error: RequestError = .refused(.changeRefused(.notEditable))
        #expect(client.errors == [error, error, error])
    }
}
