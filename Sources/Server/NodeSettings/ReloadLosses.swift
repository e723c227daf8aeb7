import ClusterConfiguration
import Keys
import PeerProtocol
import Primitives
import Rooms

/// What a reload would delete, or keep for a shorter time from then on. A dry run lists it, and `--watch-config` does
/// not apply it. Only settings are compared, so a prefix is listed even if no room or key has it yet.
package struct ReloadLosses {
    private let former: ClusterConfiguration
    private let new: ClusterConfiguration
    private let formerShared: SharedSettings
    private let newShared: SharedSettings

    /// - Parameter agreed: what the cluster follows, which may differ from this node's `former` configuration.
    package init(from former: ClusterConfiguration, agreed: SharedSettings? = nil, to new: ClusterConfiguration) {
        self.former = former
        self.new = new
        formerShared = agreed ?? SharedSettings(former)
        newShared = SharedSettings(new)
    }

    /// One line for each prefix of rooms, prefix of keys, webhook and feed that loses something.
    package var lines: [String] {
        let rooms: [[UInt8]] = (formerShared.namespaces.policies + newShared.namespaces.policies).map(\.prefix)
        let keys: [[UInt8]] = (formerShared.keyCategories.rows + newShared.keyCategories.rows).map(\.prefix)
        return describe("rooms", rooms, by: losses(ofRooms:)) + describe("keys", keys, by: losses(ofKeys:)) + webhooks
            + feeds
    }

    /// Takes the prefixes from before and after the reload, because names move to another table when theirs is added or
    /// removed.
    private func describe(_ kind: String, _ prefixes: [[UInt8]], by losses: ([UInt8]) -> [String]) -> [String] {
        Set(prefixes).sorted { $0.lexicographicallyPrecedes($1) }.compactMap { (prefix: [UInt8]) -> String? in
            let found = losses(prefix)
            let name = SettingText.quote(String(decoding: prefix, as: UTF8.self))
            return found.isEmpty ? nil : "\(kind) \(name): \(found.joined(separator: ", "))"
        }
    }

    /// Returns nil unless the limit falls. 0 is no limit.
    private func fall(of name: String, _ before: UInt64, _ after: UInt64, _ text: (UInt64) -> String) -> String? {
        guard after > 0, before == 0 || after < before else { return nil }
        return "\(name) from \(before == 0 ? "unlimited" : text(before)) to \(text(after))"
    }

    private func duration(_ milliseconds: UInt64) -> String { SettingText.duration(.milliseconds(milliseconds)) }

    // MARK: Rooms

    private func losses(ofRooms prefix: [UInt8]) -> [String] {
        let before = formerShared.namespaces.policy(for: RoomName(prefix))
        let after = newShared.namespaces.policy(for: RoomName(prefix))
        guard before.deliveryClass.isLogged, mayHaveMessages(prefix) else { return [] }
        guard after.deliveryClass.isLogged else { return ["no longer stored"] }
        let (old, next) = (former.namespace(for: prefix), new.namespace(for: prefix))
        var losses: [String?] = [
            fall(of: "retention.time", before.retentionMilliseconds, after.retentionMilliseconds, duration),
            fall(of: "retention.count", before.retentionCount, after.retentionCount) { String($0) },
            fall(of: "retention.bytes", before.retentionBytes, after.retentionBytes) {
                SettingText.size(Int(clamping: $0))
            },
            fall(of: "message_ttl", before.messageTimeToLive, after.messageTimeToLive, duration),
        ]
        if old.isKeyed {
            losses.append(fall(of: "key_ttl", old.keyTTL.milliseconds, next.keyTTL.milliseconds, duration))
        }
        // Redis mode folds nothing, and has no Redis clients.
        guard former.mode != .redis else { return losses.compactMap { $0 } }
        if before.edits != nil, after.edits == nil { losses.append("no longer editable, which drops folded messages") }
        if old.keepsReadMarkers, !next.keepsReadMarkers { losses.append("read markers are dropped") }
        if old.storesRedisPublishes, !next.storesRedisPublishes, !isOfPusher(prefix) {
            losses.append("publishes of Redis clients are no longer stored")
        }
        return losses.compactMap { $0 }
    }

    private func isOfPusher(_ prefix: [UInt8]) -> Bool {
        prefix.starts(with: ClusterConfiguration.PusherApp.reservedPrefix.utf8)
    }

    private func mayHaveMessages(_ prefix: [UInt8]) -> Bool {
        // A webhook's dead letters are rows, which outlive the retention.
        if prefix.starts(with: "$webhook:".utf8) { return false }
        guard isOfPusher(prefix) else { return true }
        // These rooms are first used when the app or webhook is added that implies their namespace.
        let isOfWebhooks = prefix.starts(with: (ClusterConfiguration.PusherApp.reservedPrefix + "webhook/").utf8)
        return former.pusherApps.contains { !isOfWebhooks || !$0.webhookURL.isEmpty }
    }

    // MARK: Keys

    private func losses(ofKeys prefix: [UInt8]) -> [String] {
        func category(in settings: SharedSettings) -> KeyCategory {
            settings.keyCategories.rows.first { prefix.starts(with: $0.prefix) }
                ?? KeyCategory(name: "", prefix: [], timeToLive: 0, maxTimeToLive: 0, spread: 0)
        }
        /// The lifetime of a key that its command gives none.
        func lifetime(in category: KeyCategory) -> UInt64 {
            UInt64(category.timeToLive > 0 ? category.timeToLive : category.maxTimeToLive)
        }
        guard former.mode != .redis else { return [] }
        let (before, after) = (category(in: formerShared), category(in: newShared))
        var losses: [String?] = [
            after.timeToLive > 0 || before.timeToLive > 0
                ? fall(of: "ttl", lifetime(in: before), lifetime(in: after), duration) : nil,
            fall(of: "max_ttl", UInt64(before.maxTimeToLive), UInt64(after.maxTimeToLive), duration),
            after.spread > before.spread ? "ttl_spread from \(before.spread) to \(after.spread)" : nil,
        ]
        // Without patterns, a rule may remove any key of its category.
        let (old, next) = (before.rules, after.rules)
        let isWider =
            !old.patterns.isEmpty && (next.patterns.isEmpty || !next.patterns.allSatisfy(old.patterns.contains))
        let sources: [String] =
            next.dependencies.filter { isWider || !old.dependencies.contains($0) }
            + next.rooms.filter { isWider || !old.rooms.contains($0) }
        losses += sources.map { "invalidated by \(SettingText.quote($0))" }
        return losses.compactMap { $0 }
    }

    // MARK: Webhooks

    /// Rooms keep a webhook's unsent events beyond their retention, but only while it reads them.
    private var webhooks: [String] {
        let kept = Dictionary(new.allWebhooks.map { ($0.name, $0) }) { first, _ in first }
        return former.allWebhooks.compactMap { (hook: ClusterConfiguration.Webhook) -> String? in
            if let next = kept[hook.name] {
                let source: String = former.room(of: hook) ?? hook.roomPrefix
                if let room = new.room(of: next) {
                    if room == source, hook.roomPrefix.isEmpty { return nil }
                } else if source.hasPrefix(next.roomPrefix) {
                    return nil
                }
            }
            return "webhook \(SettingText.quote(hook.name)): its unsent events are no longer sent"
        }
    }

    private var feeds: [String] {
        let kept = Set(new.feeds.map(\.name))
        return former.feeds.filter { !kept.contains($0.name) }.map {
            "\($0.name): waiting messages are no longer added"
        }
    }
}
