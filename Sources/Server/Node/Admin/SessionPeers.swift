import Admin
import Broker
import ClientProtocol
import NodeData
import PeerProtocol
import Primitives

/// The transport that carries session calls to the other nodes.
protocol SessionPeers: Sendable {
    /// How many other nodes a call occupies.
    var count: Int { get }
    /// Returns the reports of all other nodes. One that does not answer in time has a report that says so.
    func ask(_ call: SessionCall, within timeout: Interval) async -> [SessionReport]
}

extension SessionReport {
    init(unreached node: String) {
        self.init()
        unreached = [node]
    }
}

/// Asks the members of a cluster over the mesh.
struct MeshSessionPeers: SessionPeers {
    let node: String
    let members: ClusterMembers
    /// Nil if the node has no peers.
    let relay: AdminRelay?

    private var others: [String] { relay == nil ? [] : members.list.nodes.map(\.name).filter { $0 != node } }
    var count: Int { others.count }

    func ask(_ call: SessionCall, within timeout: Interval) async -> [SessionReport] {
        let request = AdminRequest(call)
        return await withTaskGroup(of: SessionReport.self) { group in
            for name in others {
                group.addTask {
                    guard let reply = await relay?.pass(request, to: name, within: timeout), reply.status == 200,
                        let report = try? reply.body.decoded({ (reader) throws(DecodeError) in
                            try SessionReport(from: &reader)
                        })
                    else { return SessionReport(unreached: name) }
                    return report
                }
            }
            return await group.reduce(into: []) { $0.append($1) }
        }
    }
}

extension AdminRequest {
    init(_ call: SessionCall) {
        let query = call.method == .connections ? "?round_trips=true" : ""
        self.init(isPost: true, target: AdminDispatcher.sessions + call.method.rawValue + query, body: Array(call.body))
    }
}
