extension ClusterConfiguration {
    private var secrets: [(key: String, value: Secret)] {
        let named = apiKeys.enumerated().map { (key: "api_key[\($0.offset)].key", value: $0.element.key) }
        return named + region.secrets + [
            ("cluster.secret", cluster.secret), ("auth.token_secret", auth.tokenSecret), ("auth.api_key", auth.apiKey),
            ("admin.password", admin.password), ("admin.read_password", admin.readPassword),
            ("resp.password", resp.password), ("auth.webhook_secret", auth.webhookSecret),
            ("auth.webhook_previous_secret", auth.webhookPreviousSecret),
            ("cluster.secondary_secret", cluster.secondarySecret), ("auth.hook_key", auth.hookKey),
        ]
    }

    /// Warns about secrets with stray quotes or whitespace, which lock out everybody who has the intended value.
    var secretWarnings: [String] {
        secrets.compactMap { key, value in
            let text = value.text
            guard let first = text.first, let last = text.last else { return nil }
            if text.count > 1, first == last, "\"'`".contains(first) {
                return "\(key) begins and ends with a quotation mark (\(first)), which is part of the secret: Docker's "
                    + "env files, for example, keep them"
            }
            let ends = [(first, "begins"), (last, "ends")].filter { $0.0.isWhitespace }.map(\.1)
            guard !ends.isEmpty else { return nil }
            return "\(key) \(ends.joined(separator: " and ")) with whitespace, which is part of the secret"
        }
    }
}
