import Admin
import Broker
import ClusterConfiguration
import Hubs
import Logging
import NodeData
import NodeKit
import PeerProtocol
import Primitives
import RESP
import RedisTakeover
import Rooms
import Synchronization

/// Connects `TakeoverRun` to a node's records, log and Redis adapter.
struct NodeTakeoverHost: TakeoverHost {
    let node: NodeRuntime
    let report: NodeReport

    var configuration: ClusterConfiguration { node.configuration }
    var members: [ClusterNode] { node.members.list.nodes }

    func isClusterHealthy() async -> Bool { await report.status().health?.healthy ?? true }
    func source() async -> (any TakeoverSource)? { await node.takeover.bridge() }
    func record() async -> Takeover? { await node.takeover.record() }

    func replace(_ expected: Takeover, by wanted: Takeover?) async throws -> Bool {
        switch await node.takeover.replace(expected, by: wanted) {
        case .done: true
        case .outdated: false
        case .failed(let reason): throw TakeoverRefusal(reason)
        }
    }

    func store(_ parts: [(room: RoomName, part: [UInt8])]) async -> [Result<PublishOutcome, RequestError>] {
        await node.takeover.store(parts)
    }

    func adopt(revocations: [RevocationTable.Row]) async throws {
        let outcome = await withCheckedContinuation { continuation in
            node.records.adopt(revocations: revocations) { continuation.resume(returning: $0) }
        }
        switch outcome {
        case .done: break
        case .outdated: throw TakeoverRefusal("another change came first while revocations were copied: try again")
        case .failed(let reason): throw TakeoverRefusal("revocations cannot be copied: \(reason)")
        }
    }

    func logFailure(_ error: any Error) {
        node.events.append(kind: "redis", "the takeover was aborted: \(error)")
        node.logger.warning("the takeover was aborted", metadata: ["reason": "\(error)"])
    }
}

extension RedisBridge: TakeoverSource {}

extension NodeService {
    /// During a takeover, a node refuses tokens until it has copied the revocations from Redis. Every node does that
    /// after it has left Redis mode, so none that it has confirmed there is missed.
    static func followRedisRevocations(_ node: NodeRuntime, _ report: NodeReport) -> Task<Void, any Error> {
        let run = TakeoverRun(NodeTakeoverHost(node: node, report: report))
        return Task {
            var failures = 0
            // A node that joins learns of the takeover from its cluster.
            while !node.records.areKnown.load(ordering: .acquiring) { try await Task.sleep(for: .milliseconds(20)) }
            while await node.takeover.record() != nil {
                do {
                    if try await run.copyRevocations() { break }
                    try await Task.sleep(for: .milliseconds(20))
                } catch {
                    // The first attempts may come before the connection is up.
                    failures += 1
                    if failures == 10 {
                        node.logger.warning("tokens are refused until the revocations are copied: \(error)")
                    }
                    try await Task.sleep(for: .milliseconds(200))
                }
            }
            node.records.noteRedisRevocations()
        }
    }

    /// Returns the handler for `/takeover`.
    static func takeoverRoute(_ node: NodeRuntime, _ report: NodeReport) -> @Sendable (Bool) async -> TakeoverReport {
        let run = TakeoverRun(NodeTakeoverHost(node: node, report: report))
        return { await run.answer(begins: $0) }
    }
}
