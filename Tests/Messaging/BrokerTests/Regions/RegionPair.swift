import Broker
import Hubs
import PeerProtocol
import Primitives
import Rooms

/// Two `MiniCluster`s with a round trip of 100 ms between them. `east` is founded as the primary.
final class RegionPair {
    let east: MiniCluster
    let west: MiniCluster
    var isLost: (_ isFromEast: Bool, RegionMessage) -> Bool = { _, _ in false }
    var savesTails = true
    private(set) var tails: [DivergedTail] = []
    private var inFlight: [(due: Int, deliver: () -> Void)] = []
    private var time = 0

    init(
        eastNodes: Int = 1,
        westNodes: Int = 2,
        adjust: (_ isEast: Bool, inout BrokerSettings) -> Void = { _, _ in }
    ) throws {
        func make(nodes: Int, isEast: Bool) throws -> MiniCluster {
            let cluster = try MiniCluster(nodes: nodes, partitions: 1) {
                $0.keyPartitions = 1
                $0.seed += isEast ? 0 : 100
                $0.region.startsAsStandby = !isEast
                $0.region.address = isEast ? "east" : "west"
                adjust(isEast, &$0)
            }
            cluster.announceLevels(Dictionary(uniqueKeysWithValues: (1...nodes).map { ($0, FeatureLevel.newest) }))
            return cluster
        }
        east = try make(nodes: eastNodes, isEast: true)
        west = try make(nodes: westNodes, isEast: false)
        east.onTurn = { [unowned self] in carry($1, from: $0, to: west) }
        west.onTurn = { [unowned self] in carry($1, from: $0, to: east) }
        run(4000)
    }

    private func carry(_ output: BrokerOutput, from sender: Broker, to cluster: MiniCluster) {
        for tail in output.tails where savesTails {
            tails.append(tail)
            sender.onTailSaved(tail)
        }
        for envelope in output.region where !isLost(cluster === west, envelope.message) {
            for id in envelope.to.map({ [$0] }) ?? cluster.ids {
                let from = sender.settings.node
                inFlight.append((time + 50, { cluster.brokers[id]?.onRegionMessage(from: from, envelope.message) }))
            }
        }
    }

    func run(_ milliseconds: Int) {
        for _ in 0..<milliseconds / 10 {
            time += 10
            while let first = inFlight.first, first.due <= time { inFlight.removeFirst().deliver() }
            east.run(milliseconds: 10)
            west.run(milliseconds: 10)
        }
    }

    func cut() { isLost = { _, _ in true } }
    func heal() { isLost = { _, _ in false } }

    var roles: [RegionState.Role?] { [east, west].map { $0.broker($0.someNode).control.region?.role } }
}

/// Requests that are answered without any time passing.
extension MiniCluster {
    fileprivate var someNode: Int { ids.first { brokers[$0] != nil }.map { Int($0.rawValue) } ?? 0 }

    private func ask<Token>(_ send: (MiniClient) -> Token) -> (MiniClient, Token) {
        let client = MiniClient(self, on: someNode)
        let token = send(client)
        settle()
        MiniClient.deliver(self, [client])
        return (client, token)
    }

    @discardableResult
    func publishNow(_ text: String, to room: String = "room") throws -> Position? {
        let (client, command) = ask { $0.publish(room, text) }
        guard case .appended(let position)? = try client.published[command]?.get() else { return nil }
        return position
    }

    @discardableResult
    func executeNow(_ line: String) -> String {
        let (client, command) = ask { $0.execute(line, isReadOnly: line.hasPrefix("GET")) }
        return client.reply(command)
    }

    func subscribeNow(to room: String = "room", from position: Position?) -> MiniClient {
        var options = SubscribeOptions()
        options.recover = position
        options.fromBeginning = position == nil
        return ask { $0.subscribe(room, options) }.0
    }

    func texts(in room: String = "room") -> [String] {
        subscribeNow(to: room, from: nil).received[room]?.map(\.text) ?? []
    }

    var regionPartitions: [RegionStatus.Partition] { brokers.values.flatMap { $0.regionStatus().partitions } }

    var roomsCopy: CopyState? { broker(someNode).partitionState(PartitionID(0))?.copy }
}
