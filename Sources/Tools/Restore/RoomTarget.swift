import Admin
import AdminClient
import Backup
import ClusterConfiguration
import EventLoops
import Primitives
import Rooms
import VencejoClient

/// The rooms of a running cluster, as a restore reads and writes them.
protocol RoomTarget: Sendable {
    /// Throws `RoomRefusal` for errors that affect only this room.
    func call(_ call: RestoreCall) async throws -> RestoreAnswer
}

/// A room rejects the restored data.
struct RoomRefusal: Error, CustomStringConvertible { let description: String }

/// Accesses rooms through admin ports, which preserve every name and message exactly.
struct AdminRooms: RoomTarget {
    private let clients: [AdminClient]
    /// How long to retry a call that no node can currently serve.
    private var retryTimeout = Interval.seconds(60)

    init(_ clients: [AdminClient]) { self.clients = clients }

    /// Throws if no node accepts restore calls from this machine.
    init(_ configuration: ClusterConfiguration) async throws {
        let cluster = await ClusterAdmin.open(configuration)
        var failure: (any Error)?
        var usable: [AdminClient] = []
        for endpoint in cluster.endpoints where endpoint.report.clusterID == cluster.endpoints[0].report.clusterID {
            var probe = AdminRooms([endpoint.client])
            probe.retryTimeout = .seconds(usable.isEmpty ? 10 : 0)
            do {
                _ = try await probe.call(.publish([]))
                usable.append(endpoint.client)
            } catch {
                failure = BackupFailure("\(endpoint.name): \(error)")
            }
        }
        if let failure, usable.isEmpty { throw failure }
        guard !usable.isEmpty else { throw await BackupNodes.silence(of: cluster) }
        clients = usable
    }

    func call(_ call: RestoreCall) async throws -> RestoreAnswer {
        let body = call.encoded()
        let deadline = MonotonicClock.now() + retryTimeout
        var reason = ""
        repeat {
            for client in clients {
                let response: HTTPExchange.Response
                do {
                    response = try await client.send("POST", AdminDispatcher.rooms, json: body, timeout: .seconds(30))
                } catch {
                    reason = "\(client): \(AdminClient.explain(error))"
                    continue
                }
                if response.status == 200 { return try RestoreAnswer(decoding: response.body) }
                reason = AdminRefusal(json: response.body)?.error ?? "status \(response.status)"
                switch response.status {
                case 503: continue
                case 409: throw RoomRefusal(description: reason)
                case 400, 404: throw BackupFailure("its version is too old for this request")
                default: throw BackupFailure(reason)
                }
            }
            try await Task.sleep(for: .milliseconds(200))
        } while MonotonicClock.now() < deadline
        throw BackupFailure(reason)
    }
}
