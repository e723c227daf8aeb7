/// Finds webhooks that are valid, but will probably not receive what their author expects.
struct WebhookWarnings {
    private static let memberEvents = ["joined", "left", "occupied", "vacated"]
    private static let lifecycleEvents =
        ["connected", "disconnected"] + memberEvents + ["node_up", "node_down", "node_cleared"]

    let configuration: ClusterConfiguration

    var all: [String] {
        configuration.webhooks.flatMap { webhook in
            (rooms(of: webhook) + events(of: webhook)).map { "webhook \(webhook.name): \($0)" }
        }
    }

    private func rooms(of webhook: ClusterConfiguration.Webhook) -> [String] {
        let (room, prefix) = (webhook.room, webhook.roomPrefix)
        let stem = String((room + prefix).prefix { $0 != "*" })
        let advice = stem.isEmpty ? "use one webhook per room_prefix" : "use room_prefix = \(SettingText.quote(stem))"
        if room.contains("*") || room.hasSuffix(":") {
            return ["room = \(SettingText.quote(room)) is the exact name of one room; for several, \(advice)"]
        }
        if prefix.contains("*") { return ["the * in room_prefix is not a wildcard; \(advice)"] }
        if room == "$lifecycle", room != configuration.lifecycle.room {
            return ["\"$lifecycle\" only receives events if lifecycle.room names it"]
        }
        guard !prefix.isEmpty else { return [] }
        return configuration.namespaces.filter { $0.deliveryClass == .bestEffort && $0.prefix.hasPrefix(prefix) }.map {
            "the rooms of namespace \(SettingText.quote($0.prefix)) are best_effort, so their messages are not sent"
        }
    }

    private func events(of webhook: ClusterConfiguration.Webhook) -> [String] {
        let isLifecycle = configuration.room(of: webhook) == configuration.lifecycle.room
        let reportsMembers = configuration.namespaces.contains(where: \.reportsMembers)
        return webhook.events.compactMap { event in
            let name = SettingText.quote(event)
            guard isLifecycle else {
                if event == "occupied" || event == "vacated" {
                    return "nodes only write \(name) to lifecycle.room; to receive it, leave out room and room_prefix"
                }
                return event.contains(where: "*,".contains)
                    ? "the event \(name) is matched exactly; list each one" : nil
            }
            guard Self.lifecycleEvents.contains(event) else {
                return "\(name) is not a lifecycle event; there are \(Self.lifecycleEvents.joined(separator: ", "))"
            }
            guard Self.memberEvents.contains(event), !reportsMembers else { return nil }
            return "the event \(name) needs a [[namespace]] with lifecycle = true"
        }
    }
}
