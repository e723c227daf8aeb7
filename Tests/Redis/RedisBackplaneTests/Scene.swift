import Hubs
import Primitives
import RESP
import RedisBackplane
import Rooms

/// A backplane for which the test plays the part of Redis.
final class Scene {
    let core: Backplane
    var now = Instant(nanoseconds: 1_000_000_000)
    private var directives: [BackplaneDirective] = []

    init(_ change: (inout BackplaneSettings) -> Void = { _ in }) {
        var settings = BackplaneSettings()
        settings.namespaces = NamespaceTable([
            NamespacePolicy(prefix: Array("best:".utf8), deliveryClass: .bestEffort),
            NamespacePolicy(prefix: Array("ws_".utf8), deliveryClass: .bestEffort),
            NamespacePolicy(deliveryClass: .guaranteed, retentionCount: 5),
        ])
        change(&settings)
        core = Backplane(settings: settings, now: now, wall: 1000)
    }

    func step(_ milliseconds: UInt64 = 0) {
        now = now + .milliseconds(milliseconds)
        core.advance(now: now, wall: 1000)
        core.tick()
    }

    private func take() { directives += core.output; core.output = [] }

    /// Commands sent on a dedicated connection since the last call, as text.
    func sent(_ connection: BackplaneConnection) -> [String] {
        take()
        return extract { directive in
            guard case .send(connection, let command, _) = directive else { return nil }
            return command.arguments.map { String(decoding: $0.bytes, as: UTF8.self) }.joined(separator: " ")
        }
    }

    func pooled() -> [(UInt64, [String])] {
        take()
        return extract { directive in
            guard case .pool(let id, let commands) = directive else { return nil }
            return (
                id,
                commands.map { $0.arguments.map { String(decoding: $0.bytes, as: UTF8.self) }.joined(separator: " ") }
            )
        }
    }

    func hubMessages() -> [HubMessage] {
        take()
        return extract { directive in
            guard case .hub(_, let message) = directive else { return nil }
            return message
        }
    }

    func events() -> [BackplaneEvent] {
        take()
        return extract { directive in
            guard case .event(let event) = directive else { return nil }
            return event
        }
    }

    func disconnects() -> [String] {
        take()
        return extract { directive in
            guard case .disconnect(let reason) = directive else { return nil }
            return reason
        }
    }

    private func extract<Value>(_ pick: (BackplaneDirective) -> Value?) -> [Value] {
        var found: [Value] = []
        directives.removeAll { directive in
            guard let value = pick(directive) else { return false }
            found.append(value)
            return true
        }
        return found
    }

    /// Connects and confirms every subscription.
    func connect() {
        step(60_000)
        core.onConnected()
        replyWithHistory()
        confirm()
        _ = events()
        for (id, _) in pooled() { core.onPoolReply(id, nil) }
        _ = sent(.publisher)
    }

    /// Replies to the initial queries about the server's history.
    func replyWithHistory() {
        for command in sent(.publisher) {
            let section = ["INFO server": "run_id:1", "INFO replication": "role:master\r\nmaster_replid:h"][command]
            core.onReply(.publisher, text(section ?? "yes"))
        }
    }

    func confirm() {
        for command in sent(.subscriber) {
            let parts = command.split(separator: " ").map(String.init)
            for name in parts.dropFirst() {
                core.onSubscriber(.push([text(parts[0].lowercased()), text(name), .integer(1)]))
            }
        }
    }

    /// Answers the reads of streams' newest entries, and returns their rooms. Nil fails the whole request.
    @discardableResult
    func answerStreamEnds(_ reply: (String) -> RESPValue? = { _ in .null }) -> [String] {
        take()
        let requests: [(UInt64, [String])] = extract { directive in
            guard case .pool(let id, let commands) = directive, commands[0].name == "XREVRANGE" else { return nil }
            let keys = commands.map { $0.arguments[1].bytes.dropFirst("chat_system:stream:".count) }
            return (id, keys.map { String(decoding: $0, as: UTF8.self) })
        }
        for (id, rooms) in requests {
            let replies = rooms.compactMap(reply)
            core.onPoolReply(id, replies.count == rooms.count ? replies : nil)
        }
        return requests.flatMap(\.1).sorted()
    }

    /// Registers a best-effort room.
    func join(_ room: String, hub: Int = 1) {
        core.receive(.register(hub: hub, partition, RoomName(room), count: 1))
        answerStreamEnds()
    }

    func message(_ channel: String, _ payload: String) {
        core.onSubscriber(.push([text("message"), text(channel), text(payload)]))
    }

    func open(epoch: UInt64, first: UInt64 = 1, next: UInt64) {
        for (id, commands) in pooled() where commands.first?.hasPrefix("XGROUP CREATE") == true {
            core.onPoolReply(id, head(epoch: epoch, first: first, next: next))
        }
    }

    func head(epoch: UInt64, first: UInt64, next: UInt64) -> [RESPValue] {
        [
            .error("BUSYGROUP Consumer Group name already exists"),
            .array([
                .map([text("name"), text("vencejo"), text("last-delivered-id"), text("\(epoch)-0")]),
                .map([text("name"), text("history:h"), text("last-delivered-id"), text("\(epoch)-0")]),
            ]),
            .map([
                text("last-generated-id"), text(next > 1 ? "\(epoch)-\(next - 2)" : "0-0"), text("first-entry"),
                next > first ? .array([text("\(epoch)-\(first - 1)"), .array([])]) : .null,
            ]),
        ]
    }

    func entry(_ epoch: UInt64, _ offset: UInt64, _ data: String = "1") -> RESPValue {
        .array([text("\(epoch)-\(offset - 1)"), .array([text("data"), text(data), text("time"), text("5")])])
    }
}

func text(_ text: String) -> RESPValue { .bulk(Array(text.utf8)) }
let partition = PartitionID(0)
func body(_ text: String) -> ArraySlice<UInt8> { MessageBody(payload: Array(text.utf8)[...]).encoded()[...] }
func token(_ number: UInt64) -> RequestToken {
    RequestToken(session: SessionID(slot: 1, generation: 1), command: number)
}
func publish(
    _ room: String,
    _ number: UInt64,
    key: String = "",
    deadline: Instant = .distantFuture,
    _ change: (inout PublishCommand) -> Void = { _ in }
) -> RoomRequest {
    var command = PublishCommand(room: RoomName(room), idempotencyKey: Array(key.utf8)[...], body: body("\(number)"))
    change(&command)
    let bytes = command.encoded()[...]
    return .publish(hub: 1, token(number), partition, command: bytes, deadline: deadline, isCounted: false)
}
func payloads(_ messages: [HubMessage]) -> [String] {
    messages.flatMap { message -> [String] in
        guard case .publications(_, _, let publications) = message else { return [] }
        return publications.map { publication in
            let body = try? MessageBody(decoding: publication.body)
            return String(decoding: body?.payload ?? [], as: UTF8.self)
        }
    }
}
