import Admin
import AdminClient
import Backup
import ClusterConfiguration
import CommandKit
import EventLoops
import JSON
import Primitives
import Rooms
import VencejoClient

/// The rooms of a running cluster, as a restore reads and writes them.
protocol RoomTarget: Sendable {
    /// Throws `RoomRefusal` for errors that affect only this room.
    func call(_ call: RestoreCall) async throws -> RestoreAnswer
    /// The message as it would arrive through this target. Nil if the target cannot carry it.
    func carried(_ message: MessageBody) -> MessageBody?
}

/// A room rejects the restored data.
struct RoomRefusal: Error, CustomStringConvertible { let description: String }

/// Accesses rooms through admin ports, which preserve every name and message exactly.
struct AdminRooms: RoomTarget {
    private let clients: [AdminClient]
    /// How long to retry a call that no node can currently serve.
    private var retryTimeout = Interval.seconds(60)
    /// The cluster may be at a lower feature level than the backup.
    private var acceptsOrigins = true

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
        acceptsOrigins = cluster.endpoints.contains {
            $0.report.featureLevel ?? 0 >= Int(FeatureLevel.messageOrigins)
        }
    }

    func carried(_ message: MessageBody) -> MessageBody? {
        var message = message
        if !acceptsOrigins { message.origin = nil }
        return message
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

/// Accesses rooms as a client, when no admin port is available. Supports only JSON and text payloads.
struct ClientRooms: RoomTarget {
    static let advice = "this needs an admin port, and admin.password"
    /// How long to retry a request that is rate-limited or finds no quorum.
    private static let retryTimeout = Interval.seconds(60)

    /// A failure only counts when a room needs the connection: keyed rooms use the HTTP API.
    private let connection: Task<VencejoClient, any Error>
    private var client: VencejoClient { get async throws { try await connection.value } }

    init(_ urls: [String], _ settings: ClientSettings) {
        connection = Task { try await VencejoClient.connect(urls, settings: settings) }
    }

    func carried(_ message: MessageBody) -> MessageBody? {
        guard message.isJSON || PayloadForm.classify(message.payload) != .binary else { return nil }
        let json = message.isJSON ? message.payload : PayloadForm.asJSON(message.payload)
        return MessageBody(payload: json, timeToLive: message.timeToLive)
    }

    func call(_ call: RestoreCall) async throws -> RestoreAnswer {
        var answer = RestoreAnswer()
        switch call {
        case .history(let room, let after, _):
            do {
                let page = try await ask(room) { name in
                    let epoch = try await client.history(name, limit: 0).top.epoch
                    return try await client.history(name, since: RoomPosition(epoch: epoch, offset: after))
                }
                answer.top = page.top.offset
                answer.publications = page.messages.map {
                    Publication(
                        offset: $0.offset,
                        timestamp: $0.time,
                        body: MessageBody(payload: $0.data[...]).encoded()[...]
                    )
                }
            } catch let refusal as RoomRefusal {
                Output.error("vencejo: warning: \(room) cannot be read (\(refusal)), so it may get messages twice")
            }
        case .scheduled: break
        case .folded: throw RoomRefusal(description: "it is editable: \(ClientRooms.advice)")
        case .operation(let operations):
            let what = if case .stream = operations.first { "is a durable stream" } else { "has scheduled messages" }
            throw RoomRefusal(description: "it \(what): \(ClientRooms.advice)")
        case .publish(let commands):
            for command in commands {
                let message = try MessageBody(decoding: command.body)
                let key = command.producer.map {
                    "\(String(decoding: $0.id, as: UTF8.self))-\($0.epoch)-\($0.sequence)"
                }
                let receipt = try await ask(command.room) {
                    try await client.publish(
                        $0,
                        Array(message.payload),
                        idempotencyKey: key ?? "",
                        timeToLiveMilliseconds: message.timeToLive
                    )
                }
                answer.outcomes.append(.appended(Position(epoch: 0, offset: receipt.position?.offset ?? 0)))
            }
        }
        return answer
    }

    private func ask<Value>(_ room: RoomName, _ request: (String) async throws -> Value) async throws -> Value {
        guard let name = String(validating: room.bytes, as: UTF8.self) else {
            throw RoomRefusal(description: "its name is not valid UTF-8: \(ClientRooms.advice)")
        }
        let deadline = MonotonicClock.now() + ClientRooms.retryTimeout
        while true {
            do {
                return try await request(name)
            } catch ClientFailure.server(_, let message, let isTemporary) {
                guard isTemporary else { throw RoomRefusal(description: message) }
                guard MonotonicClock.now() < deadline else { throw BackupFailure("\(room): \(message)") }
                try await Task.sleep(for: .milliseconds(100))
            }
        }
    }
}
