/// Settings that earlier releases had. Each gets an error that says what to do, instead of passing for a misspelling.
enum RemovedSettings {
    /// By key path: what the setting turned on.
    private static let behaviours = [
        "auth.refresh_leaves_channels": "a client always leaves the rooms that its refreshed token no longer names",
        "limits.idempotency_entries": "a room keeps each idempotency key for its whole window, and "
            + "limits.idempotency_memory bounds their memory",
        "resp.split_key_events": "on cluster_port, a node always sends the events of only those keys that it serves",
        // Only ever a variable.
        "aws.strict": "addressing_style and ignore_configured_endpoint_urls always take effect, and "
            + "AWS_ACCESS_KEY_ID needs its secret",
    ]

    /// Nil unless the key was removed.
    static func reason(forKey keyPath: String) -> String? {
        behaviours[keyPath].map { "was removed in version 0.7.0, so delete it: \($0)" }
    }

    /// Nil unless the variable was removed.
    static func reason(forVariable name: String) -> String? {
        behaviours.keys.first { SettingVariables.name($0) == name }.flatMap(reason(forKey:))
    }
}
