import Admin
import AdminClient
import Backup
import ClusterConfiguration
import EventLoops
import JSON
import Primitives
import Rooms

/// Copies the rows of a backup's keyed rooms into the running cluster through its HTTP API. This is the fallback when
/// no admin port is available, and it does not preserve senders.
struct TableRestore: Sendable {
    /// Well below the API's limit of 1,000 commands per batch.
    private static let batchSize = 500
    /// How long to retry while every command is rate-limited or finds no quorum.
    private static let retryTimeout = Interval.seconds(30)

    let target: ClusterConfiguration
    /// Whether existing keys are overwritten.
    let replaces: Bool

    func run(_ table: KeyedTable, of room: RoomName) async throws -> RestoreCounts {
        var outcome = RestoreCounts()
        var next: [UInt8]? = []
        while let after = next {
            let now = WallClock.now()
            let page = table.page(after: after[...], limit: TableRestore.batchSize, bytes: 1 << 20, at: now)
            try await write(try page.publications.map { try command(for: $0, of: table, in: room, now) }, &outcome)
            next = page.next
        }
        return outcome
    }

    func command(for row: Publication, of table: KeyedTable, in room: RoomName, _ now: Timestamp) throws
        -> [UInt8]
    {
        let message = try MessageBody(decoding: row.body)
        let key = (message.key ?? [])[...]
        var json = Array(#"{"map_publish":{"channel":"#.utf8)
        JSONWriter.append(text: room.bytes, to: &json)
        json += #","key":"#.utf8
        JSONWriter.append(text: key, to: &json)
        if message.isJSON {
            json += #","data":"#.utf8 + message.payload
        } else {
            json += #","b64data":""#.utf8 + Base64.standard.encode(Array(message.payload)) + #"""#.utf8
        }
        if !message.tags.isEmpty { json += #","tags":"#.utf8 + message.tags }
        if let deadline = table.deadline(of: key) { json += #","ttl_ms":\#(deadline - now)"#.utf8 }
        return json + (replaces ? "}}" : #","key_mode":"if_new"}}"#).utf8
    }

    private func write(_ commands: [[UInt8]], _ outcome: inout RestoreCounts) async throws {
        var (waiting, progress) = (commands[...], MonotonicClock.now())
        while !waiting.isEmpty {
            var space = target.limits.httpBody - 32
            let batch = waiting.prefix {
                space -= $0.count + 1
                return space >= 0
            }
            waiting = waiting.dropFirst(max(1, batch.count))
            guard !batch.isEmpty else {
                outcome.noteFailure("a key with its value is larger than limits.http_body")
                continue
            }
            let replies = try await send(batch)
            guard replies.count == batch.count else { throw BackupFailure("the HTTP API has not answered each key") }
            var again: [[UInt8]] = []
            for (command, reply) in zip(batch, replies) {
                switch reply.error {
                case nil where reply.result?.suppressed == true: outcome.kept += 1
                case nil: outcome.copied += 1
                case let error? where error.temporary != true: outcome.noteFailure(error.message)
                case let error?:
                    guard MonotonicClock.now() - progress < TableRestore.retryTimeout else {
                        throw BackupFailure(error.message)
                    }
                    again.append(command)
                }
            }
            if again.count < batch.count { progress = MonotonicClock.now() }
            guard !again.isEmpty else { continue }
            waiting = (again + waiting)[...]
            try await Task.sleep(for: .milliseconds(200))
        }
    }

    /// Returns the replies of the first node that takes requests.
    private func send(_ commands: ArraySlice<[UInt8]>) async throws -> [TableReplies.Reply] {
        let body = Array(#"{"parallel":true,"commands":["#.utf8) + commands.joined(separator: ",".utf8) + "]}".utf8
        var failure = "the configuration has no nodes"
        for node in target.nodes {
            do {
                let response = try await HTTPExchange.send(
                    "POST",
                    host: node.host,
                    port: node.gatewayPort,
                    path: "/api/batch",
                    headers: target.allAPIKeys.first(where: \.prefixes.isEmpty).map { [("X-API-Key", $0.key.text)] }
                        ?? [],
                    body: body,
                    timeout: .seconds(30),
                    identity: target.needsTLS(node) ? TLSIdentity() : nil
                )
                let answer = try TableReplies(json: response.body)
                guard let error = answer.error else { return answer.replies ?? [] }
                throw BackupFailure(error.message)
            } catch {
                failure = "the HTTP API of \(node.id): \(error)"
            }
        }
        throw BackupFailure(failure)
    }
}

extension ClusterConfiguration {
    /// Only the nodes write to their own rooms, and the connections that keys belonged to are gone.
    func restoresTable(of room: String) -> Bool {
        isKeyed(room) && !roomsOfNodes.contains(room) && namespace(for: room.utf8).clientKey != .clientID
    }
}
