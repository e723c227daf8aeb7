import Primitives
import TOML
import WebSocket

extension ClusterConfiguration {
    /// `[lifecycle]`: the room that receives connection, join and leave events.
    package struct Lifecycle: Sendable, Equatable {
        package var room = ""
        package var stream = ""
        package var streamLength = 100_000

        package init() {}
    }

    /// `[[webhook]]`: a URL that receives the messages of a room.
    package struct Webhook: Sendable, Equatable {
        package var name = ""
        package var url = ""
        package var room = ""
        package var events: [String] = []
        package var secret = Secret("")
        package var timeout = Interval.seconds(10)
        package var maxAttempts = 125

        package init() {}
    }

    /// `[[mirror]]`: a keyed room that shows keys of Redis clients.
    package struct Mirror: Sendable, Equatable {
        package var keyPrefix = ""
        package var room = ""

        package init() {}
    }

    private static let eventSectionsMax = 64

    /// The rooms in which the nodes themselves keep a table.
    package var roomsOfNodes: [String] {
        (lifecycle.room.isEmpty ? [] : [lifecycle.room]) + mirrors.map(\.room) + webhooks.map { "$webhook:" + $0.name }
    }

    package func isKeyed(_ room: String) -> Bool { namespace(for: room.utf8).isKeyed || roomsOfNodes.contains(room) }

    package func room(of webhook: Webhook) -> String { webhook.room.isEmpty ? lifecycle.room : webhook.room }

    /// The key that signs the webhook's requests. Nil if its secret is missing, too short or malformed.
    package func key(of webhook: Webhook) -> [UInt8]? {
        let (secret, mark) = ((webhook.secret.isEmpty ? auth.webhookSecret : webhook.secret).text.utf8, "whsec_".utf8)
        let key =
            secret.starts(with: mark) ? Base64.standard.decode(Array(secret.dropFirst(mark.count))) : Array(secret)
        return key.flatMap { $0.count >= 16 ? $0 : nil }
    }

    func validateEvents(_ problems: inout ProblemList) {
        var written: Set<String> = []
        /// A room that nodes write to must have no other writer, and lose nothing.
        func check(_ key: String, _ room: String, isWritten: Bool) {
            if mode == .redis {
                problems.add(key, "not available in Redis mode; leave it out, or use backplane = \"cluster\"")
            } else if namespace(for: room.utf8).deliveryClass == .bestEffort {
                problems.add(key, "the room \(SettingText.quote(room)) must not be of class best_effort")
            } else if isWritten, !written.insert(room).inserted {
                problems.add(key, "the room \(SettingText.quote(room)) is used twice")
            }
        }
        if !lifecycle.room.isEmpty {
            check("lifecycle.room", lifecycle.room, isWritten: true)
        } else if !lifecycle.stream.isEmpty {
            problems.add("lifecycle.stream", "needs lifecycle.room")
        }
        for (key, isSet) in [("lifecycle.stream", !lifecycle.stream.isEmpty), ("mirror", !mirrors.isEmpty)]
        where isSet && keys.partitions == 0 {
            problems.add(key, "needs keys: set keys.partitions to 1 or more")
        }
        for (index, mirror) in mirrors.enumerated() { check("mirror[\(index)].room", mirror.room, isWritten: true) }
        for (index, webhook) in webhooks.enumerated() {
            let name = "webhook[\(index)]"
            if !webhook.name.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || "-_.".contains($0)) }) {
                problems.add(
                    "\(name).name",
                    value: .string(webhook.name),
                    "may only contain letters, digits, -, _ and ."
                )
            }
            check("\(name).name", "$webhook:" + webhook.name, isWritten: true)
            if HTTPURL(webhook.url) == nil { problems.add("\(name).url", URLSecrets.requirement(for: webhook.url)) }
            if room(of: webhook).isEmpty {
                problems.add("\(name).room", "missing; name a room, or set lifecycle.room")
            } else if room(of: webhook).hasPrefix("$webhook:") {
                problems.add("\(name).room", "must not be a dead-letter room")
            } else if mode != .redis {
                check("\(name).room", room(of: webhook), isWritten: false)
            }
        }
        for (key, count) in [("webhook", webhooks.count), ("mirror", mirrors.count)]
        where count > ClusterConfiguration.eventSectionsMax {
            problems.add(key, "at most \(ClusterConfiguration.eventSectionsMax) of them, there are \(count)")
        }
    }

    /// Only nodes need the secrets.
    func validateWebhookSecrets(_ problems: inout ProblemList) {
        for (index, webhook) in webhooks.enumerated() where key(of: webhook) == nil {
            problems.add(
                "webhook[\(index)].secret",
                "this or auth.webhook_secret must have at least 16 bytes, as plain text or as \"whsec_\" and base64; "
                    + "`echo whsec_$(openssl rand -base64 24)` makes one"
            )
        }
    }

    /// Checks the settings of a namespace that concern tables, members and reports.
    func validateExtras(of namespace: Namespace, as name: String, _ problems: inout ProblemList) {
        let usual = Namespace()
        let needs = [
            ("key_ttl", namespace.keyTTL != usual.keyTTL), ("max_keys", namespace.maxKeys != usual.maxKeys),
            ("client_key", namespace.clientKey != usual.clientKey), ("coalesce", namespace.coalesces),
        ]
        for (key, isSet) in needs where isSet && !namespace.isKeyed {
            problems.add("\(name).\(key)", "needs keyed = true")
        }
        if namespace.isKeyed, namespace.deliveryClass == .bestEffort {
            problems.add("\(name).keyed", "best_effort publications are not stored; choose another class")
        }
        if namespace.isKeyed, namespace.messageTTL > .zero {
            problems.add("\(name).message_ttl", "a table needs all its changes; key_ttl removes old keys")
        }
        if namespace.clientKey == .clientID, namespace.keyTTL == .zero {
            problems.add(
                "\(name).client_key",
                "\"client_id\" needs key_ttl, or the keys of a node that dies stay forever"
            )
        }
        if !namespace.deadLetterRoom.isEmpty, isKeyed(namespace.deadLetterRoom) {
            problems.add("\(name).dead_letter_room", "must not be a keyed room, because dead letters have no keys")
        }
        if namespace.presenceData > 0, !namespace.presence {
            problems.add("\(name).presence_data", "needs presence = true")
        }
        if namespace.reportsMembers, lifecycle.room.isEmpty {
            problems.add("\(name).lifecycle", "needs lifecycle.room")
        }
        for (key, isOn) in [("keyed", namespace.isKeyed), ("report", namespace.countsDeliveries)]
        where isOn && mode == .redis {
            problems.add(
                "\(name).\(key)",
                "not available in Redis mode; leave it out, or use backplane = \"cluster\""
            )
        }
    }
}

extension ClusterConfiguration.Lifecycle {
    static let settings: [Setting<Self>] = [
        .text(
            "room",
            \.room,
            limit: 255,
            mayBeEmpty: true,
            "Stored room that receives connect, disconnect, join and leave events, such as `$lifecycle`. Empty: none."
        ),
        .text(
            "stream",
            \.stream,
            limit: 255,
            mayBeEmpty: true,
            "Key of a Redis stream that receives the same events. Empty: none."
        ),
        .integer(
            "stream_length",
            \.streamLength,
            100...100_000_000,
            "Approximate number of events that the stream keeps."
        ),
    ]
}

extension ClusterConfiguration.Webhook {
    static let settings: [Setting<Self>] = [
        .text("name", \.name, limit: 64, required: true, "Identifies the webhook's cursor and its dead letters."),
        .text("url", \.url, limit: 4096, required: true, "URL to which messages are posted."),
        .text(
            "room",
            \.room,
            limit: 255,
            mayBeEmpty: true,
            "Stored room whose messages are sent. Empty: `lifecycle.room`."
        ),
        .list("events", \.events, "Send only messages whose `event` field is one of these. Empty: all."),
        .secret("secret", \.secret, "Signs the requests. Empty: `auth.webhook_secret`."),
        .duration(
            "timeout",
            \.timeout,
            .milliseconds(100)...(.seconds(300)),
            "How long to wait for the receiver's response."
        ),
        .integer(
            "max_attempts",
            \.maxAttempts,
            1...1_000_000,
            """
            Attempts before a message becomes a dead letter. The backoff doubles from 250 ms up to 30 s, so 125 \
            attempts take about an hour.
            """
        ),
    ]
}

extension ClusterConfiguration.Mirror {
    static let settings: [Setting<Self>] = [
        .text(
            "key_prefix",
            \.keyPrefix,
            limit: 255,
            required: true,
            "Prefix of the Redis keys in database 0 to mirror."
        ),
        .text("room", \.room, limit: 255, required: true, "Stored room whose table mirrors these keys."),
    ]
}
