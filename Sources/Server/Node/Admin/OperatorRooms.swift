import Admin
import Broker
import ClientProtocol
import ClusterConfiguration
import EventLoops
import Gateway
import HTTP
import JSON
import NIOCore
import NodeMonitoring
import Primitives
import Rooms
import Sessions

/// Carries out the `RoomCall`s of operators, whose rights the admin port has checked.
struct OperatorRooms: Sendable {
    private static let pageSize = 20

    let setup: NodeSetup
    let backplane: NodeBackplane

    func answer(_ call: RoomCall) async -> AdminReply {
        let channel = #"{"channel":\#(json: call.room)"#
        switch call.action {
        case .history(let before):
            var body = channel + #","reverse":true,"limit":\#(OperatorRooms.pageSize)"#
            if let before { body += #","since":{"offset":\#(before)}"# }
            body += "}"
            return await askGateway("history", Array(body.utf8), for: call)
        case .watch: return await watch(for: call)
        case .poll(let id, let stops): return await poll(id, stops: stops, for: call)
        case .publish(let data, let key, let tags):
            var body = Array(channel.utf8)
            if let key { body += #","key":\#(json: key)"#.utf8 }
            if let tags { body += #","tags":\#(tags)"#.utf8 }
            body += #","data":"#.utf8
            body += data
            body += "}".utf8
            return await askGateway(key == nil ? "publish" : "map_publish", body, for: call)
        case .consumers(let query): return await askOwner(query)
        }
    }

    /// Answers another node's `ConsumerList.Query`.
    func answerPeer(_ body: [UInt8]) async -> CommandOutcome {
        guard let query = try? ConsumerList.Query(json: body) else { return .invalid("the query is malformed") }
        guard let list = await consumersHere(query) else { return .unavailable("the room's owner changes: try again") }
        return .done(list.json())
    }

    private func reply(_ body: [UInt8]) -> AdminReply {
        AdminReply(node: setup.own.id, status: 200, contentType: "application/json", body: body)
    }

    private func refusal(_ status: UInt16, _ reason: String) -> AdminReply {
        AdminReply(refusing: status, reason, by: setup.own.id)
    }

    // MARK: Messages

    private var gateway: GatewayShard { backplane.edges[0].gateway }

    private func askGateway(_ method: String, _ body: [UInt8], for call: RoomCall) async -> AdminReply {
        let response = await LocalConnection.call(method, body: body, as: call.caller, from: call.address, at: gateway)
        var parser = HTTPResponseParser()
        let parsed: HTTPResponseHead? = try? response.withUnsafeBytes { try parser.parse($0) }
        guard let head = parsed else { return refusal(503, "the node is full or stopping: ask another one") }
        let answer = response[head.byteCount...]
        guard head.status != .ok else { return reply(Array(answer)) }
        guard head.status != .temporaryRedirect else { return refusal(503, "the node is crowded: ask another one") }
        return refusal(head.status.rawValue, ServerAPI.errorMessage(in: answer) ?? head.status.phrase)
    }

    // MARK: Live messages

    private func watch(for call: RoomCall) async -> AdminReply {
        let id = UInt64.random(in: 0...UInt64.max)
        return await askWatches { watches in
            try watches.start(id, RoomName(call.room), for: call.caller, at: call.address)
            return Array(#"{"watch":"\#(String(id, radix: 16))"}"#.utf8)
        }
    }

    private func poll(_ id: UInt64, stops: Bool, for call: RoomCall) async -> AdminReply {
        await askWatches { watches in
            let room = RoomName(call.room)
            let page = try watches.poll(id, room, for: call.caller, stops: stops)
            var body = Array(#"{"subscribed":\#(page.isSubscribed),"missed":\#(page.missed),"publications":["#.utf8)
            body += page.publications.map { $0.json(in: room.bytes, missed: 0) }.joined(separator: ",".utf8)
            return body + "]}".utf8
        }
    }

    private func askWatches(_ work: @escaping @Sendable (RoomWatches) throws -> [UInt8]) async -> AdminReply {
        let gateway = gateway
        do {
            return reply(try await gateway.loop.loop.submit { try work(gateway.edge.watches) }.get())
        } catch RoomWatches.Failure.ended {
            return refusal(409, "the watch has ended: start another with /room/watch")
        } catch RoomWatches.Failure.refused(let status, let reason) {
            return refusal(status, reason)
        } catch {
            return refusal(503, "the node is stopping: ask another one")
        }
    }

    // MARK: Consumers

    private func askOwner(_ query: ConsumerList.Query) async -> AdminReply {
        guard backplane.control != nil else { return refusal(409, "in Redis mode, the cursors are in Redis") }
        if let list = await consumersHere(query) { return reply(Array(list.json().utf8)) }
        let room = RoomName(query.room)
        let partition: Int? = try? await backplane.diagnostics.probes[0].run { probe -> Int in
            Int(probe.broker?.partition(of: room).rawValue ?? 0)
        }
        let partitions = await backplane.report.status().partitions
        let owner: String? = partitions.first { $0.id == partition }?.owner
        guard let owner, owner != setup.own.id, let relay = backplane.relay else {
            return refusal(503, "the room has no owner at the moment")
        }
        return await relay.pass(query.request, to: owner, within: .seconds(3))
    }

    /// Nil unless this node owns the room.
    private func consumersHere(_ query: ConsumerList.Query) async -> ConsumerList? {
        let room = RoomName(query.room)
        for probe in backplane.diagnostics.probes {
            let all: [ConsumerProgress]? = try? await probe.run { probe -> [ConsumerProgress]? in
                guard let broker = probe.broker, broker.isServing(broker.partition(of: room)) else { return nil }
                return broker.partitionState(broker.partition(of: room))?.consumers(of: room)
            }
            // Sorted here, so that the shard only has to copy them.
            if let all { return ConsumerList(all, matching: query) }
        }
        return nil
    }
}

extension RoomCall {
    /// What the trail of an audited room calls the operator.
    fileprivate var caller: String { user.isEmpty ? "operator" : "operator \(user)" }
}
