import HTTP
import Primitives
import TOML

extension ClusterConfiguration {
    /// `[lifecycle]`: the room that receives connection, join and leave events.
    package struct Lifecycle: Sendable, Equatable {
        package var room = ""
        package var stream = ""
        package var streamLength = 100_000
        package var vacatedDelay = Interval.zero

        package init() {}
    }

    /// `[[webhook]]`: a URL that receives the messages of a room, or of all rooms with a prefix.
    package struct Webhook: Sendable, Equatable {
        package var name = ""
        package var url = ""
        package var room = ""
        package var roomPrefix = ""
        package var events: [String] = []
        package var secret = Secret("")
        package var previousSecret = Secret("")
        package var headers: [FixedHeader] = []
        package var batchSize = 100
        package var timeout = Interval.seconds(10)
        package var maxAttempts = 125
        package var giveUpOn: [Int] = []
        /// The id of the Pusher app whose events it sends. Empty for a webhook of the file.
        package var pusherApp = ""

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
        (lifecycle.room.isEmpty ? [] : [lifecycle.room]) + mirrors.map(\.room)
            + allWebhooks.map { "$webhook:" + $0.name }
    }

    package func isKeyed(_ room: String) -> Bool {
        if namespace(for: room.utf8).isKeyed || mirrors.contains(where: { $0.room == room }) { return true }
        return (room == lifecycle.room || room.hasPrefix("$webhook:")) && roomsOfNodes.contains(room)
    }

    /// Nil if the webhook has a prefix instead.
    package func room(of webhook: Webhook) -> String? {
        guard webhook.roomPrefix.isEmpty else { return nil }
        return webhook.room.isEmpty ? lifecycle.room : webhook.room
    }

    /// A webhook with a secret of its own inherits neither of the shared ones.
    func secrets(of webhook: Webhook) -> (current: WebhookSecret, previous: WebhookSecret) {
        let inherits = webhook.secret.isEmpty
        let previous = inherits && webhook.previousSecret.isEmpty ? auth.webhookPreviousSecret : webhook.previousSecret
        return (WebhookSecret(inherits ? auth.webhookSecret : webhook.secret), WebhookSecret(previous))
    }

    /// The keys that sign the webhook's requests.
    package func signingKeys(of webhook: Webhook) -> [[UInt8]] {
        let (current, previous) = secrets(of: webhook)
        return [current.key, current.libraryKey, previous.key, previous.libraryKey].compactMap { $0 }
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
        if lifecycle.room.isEmpty, lifecycle.vacatedDelay > .zero {
            problems.add("lifecycle.vacated_delay", "needs lifecycle.room")
        }
        for (index, feed) in feeds.enumerated() {
            let key = "feed[\(index)]." + (feed.room.isEmpty ? "room_prefix" : "room")
            if validate(feed, as: "feed[\(index)]", &problems) {
                check(key, feed.room + feed.roomPrefix, isWritten: false)
            }
        }
        for (key, isSet) in [
            ("lifecycle.stream", !lifecycle.stream.isEmpty), ("mirror", !mirrors.isEmpty), ("feed", !feeds.isEmpty),
        ]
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
            let (key, source) = room(of: webhook).map { ("room", $0) } ?? ("room_prefix", webhook.roomPrefix)
            if source.isEmpty {
                problems.add("\(name).room", "missing; name a room or a room_prefix, or set lifecycle.room")
            } else if !webhook.room.isEmpty, !webhook.roomPrefix.isEmpty {
                problems.add("\(name).room_prefix", "cannot be combined with room; remove one, or use two webhooks")
            } else if source.hasPrefix("$webhook:") {
                problems.add("\(name).\(key)", "must not be a dead-letter room")
            } else if mode != .redis {
                check("\(name).\(key)", source, isWritten: false)
            }
        }
        for (key, count) in [("webhook", webhooks.count), ("mirror", mirrors.count), ("feed", feeds.count)]
        where count > ClusterConfiguration.eventSectionsMax {
            problems.add(key, "at most \(ClusterConfiguration.eventSectionsMax) of them, there are \(count)")
        }
    }

    /// Only nodes need the secrets.
    func validateWebhookSecrets(_ problems: inout ProblemList) {
        for (index, webhook) in webhooks.enumerated() where secrets(of: webhook).current.key == nil {
            problems.add(
                "webhook[\(index)].secret",
                "this or auth.webhook_secret must have at least 16 bytes, as plain text or as \"whsec_\" and base64; "
                    + "`echo whsec_$(openssl rand -base64 24)` makes one"
            )
        }
        for (index, webhook) in webhooks.enumerated() where secrets(of: webhook).previous.isInvalid {
            problems.add(
                "webhook[\(index)].previous_secret",
                "this or auth.webhook_previous_secret must be empty, or have at least 16 bytes, as plain text or as "
                    + "\"whsec_\" and base64"
            )
        }
    }

    /// Checks the settings of a namespace that concern tables, edits, members and reports.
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
        let caches = namespace.autoCacheRecover || namespace.recoveryMode == .cache
        if caches, namespace.isKeyed || namespace.deliveryClass == .bestEffort {
            problems.add(
                "\(name).\(namespace.autoCacheRecover ? "auto_cache_recover" : "force_recovery_mode")",
                "cache recovery needs rooms that are stored and not keyed"
            )
        }
        let editing = [
            ("client_edits", namespace.allowsClientEdits),
            ("max_folded_size", namespace.maxFoldedSize != usual.maxFoldedSize),
        ]
        for (key, isSet) in editing where isSet && !namespace.isEditable {
            problems.add("\(name).\(key)", "needs editable = true")
        }
        if namespace.isEditable, caches || namespace.isKeyed || namespace.deliveryClass == .bestEffort {
            problems.add("\(name).editable", "needs rooms that are stored, not keyed, and without cache recovery")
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
        if namespace.leaveDelay > .zero, !namespace.presence, !namespace.joinLeave {
            problems.add("\(name).leave_delay", "needs presence = true or join_leave = true")
        }
        if namespace.keepsReadMarkers, namespace.isKeyed || namespace.deliveryClass == .bestEffort {
            problems.add("\(name).read_markers", "needs rooms that are stored and not keyed")
        }
        if namespace.reportsMembers, lifecycle.room.isEmpty {
            problems.add("\(name).lifecycle", "needs lifecycle.room")
        }
        let clusterOnly = [
            ("keyed", namespace.isKeyed), ("report", namespace.countsDeliveries),
            ("read_markers", namespace.keepsReadMarkers), ("prefix_subscriptions", namespace.allowsPrefixes),
        ]
        for (key, isOn) in clusterOnly where isOn && mode == .redis {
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
        .duration(
            "vacated_delay",
            \.vacatedDelay,
            .milliseconds(100)...(.seconds(300)),
            zero: "immediately",
            "How long a room must stay empty before it is reported as `vacated`. A few seconds cover a page reload."
        ),
    ]
}

extension ClusterConfiguration.Webhook {
    static let settings: [Setting<Self>] = records.map(\.reloading)

    private static let records: [Setting<Self>] = [
        .text("name", \.name, limit: 64, required: true, "Identifies the webhook's cursor and its dead letters."),
        .text("url", \.url, limit: 4096, required: true, "URL to which messages are posted."),
        .text(
            "room",
            \.room,
            limit: 255,
            mayBeEmpty: true,
            "Stored room whose messages are sent. Empty: `lifecycle.room`."
        ),
        .text(
            "room_prefix",
            \.roomPrefix,
            limit: 255,
            mayBeEmpty: true,
            "Send the messages of all stored rooms whose names start with this, instead of a single `room`."
        ),
        .list("events", \.events, "Send only messages whose `event` field is one of these. Empty: all."),
        .secret("secret", \.secret, "Signs the requests. Empty: `auth.webhook_secret`."),
        .secret("previous_secret", \.previousSecret, "Also signs the requests, while `secret` is being rotated."),
        .headers("headers", \.headers, "Additional request headers, such as `{ Authorization = \"Bearer …\" }`."),
        .integer("batch_size", \.batchSize, 1...1000, "Maximum number of events in a request."),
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
        giveUpSetting,
    ]

    private static let giveUpSetting = Setting<Self>(
        key: "give_up_on",
        type: "list",
        allowed: "HTTP statuses, 300...599",
        documentation: "Statuses that make an event a dead letter without further attempts, such as `[410, 422]`.",
        render: { "\($0.giveUpOn)" },
        assign: { node, webhook in
            let refusal = Refusal(reason: "must be a list of HTTP statuses, 300...599, such as [410, 422]")
            guard case .array(let elements) = node else { return refusal }
            for element in elements {
                guard case .integer(let status) = element, (300...599).contains(status) else { return refusal }
                if !webhook.giveUpOn.contains(status) { webhook.giveUpOn.append(status) }
            }
            return nil
        },
        parse: SettingText.value
    )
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
