import ClusterConfiguration

/// Finds the restrictions that a new file lacks, and without which more clients get into rooms.
///
/// A file that ends early is often valid, and looks just like one from which lines were removed on purpose. So
/// `--watch-config` applies a file only if whoever gains access is named by a line that is there.
enum MissingRestrictions {
    private typealias Namespace = ClusterConfiguration.Namespace

    /// Who may read or publish in a namespace without a grant in their token.
    private struct Audience {
        let roles: Set<String>
        let hasHook: Bool
        let hasGuests: Bool
        let hasAllUsers: Bool

        init(roles: [String], isAnonymous: Bool, hook: String, _ auth: ClusterConfiguration.Auth) {
            self.roles = Set(roles)
            hasHook = !hook.isEmpty
            hasGuests = isAnonymous && (roles.isEmpty || roles.contains(Namespace.anonymousRole))
            hasAllUsers =
                roles.isEmpty ? !auth.closesRooms || isAnonymous || hasHook : auth.closesRooms && roles.contains("*")
        }

        func lacksRestriction(of former: Audience) -> Bool {
            roles.isEmpty && !former.roles.isEmpty || former.hasHook && !hasHook
        }

        func exceeds(_ former: Audience) -> Bool {
            if former.hasHook, !hasHook { return hasGuests || hasAllUsers || !roles.isEmpty }
            if hasGuests, !former.hasGuests { return true }
            return !former.hasAllUsers && (hasAllUsers || !roles.isSubset(of: former.roles))
        }
    }

    /// Compares the application's settings of two running configurations.
    static func ofRooms(from former: ClusterConfiguration, to new: ClusterConfiguration) -> [String] {
        let prefixes = Set((former.namespaces + new.namespaces).map(\.prefix)).sorted()
        var missing: [String] = prefixes.filter { opens($0, from: former, to: new) }.map {
            "the restrictions of the rooms \(SettingText.quote($0))"
        }
        // An app also guards the rooms of its private channels from the clients of other protocols.
        let appPrefixes = Set(new.pusherApps.map(\.roomPrefix))
        let talkative = Set(new.pusherApps.filter(\.allowsClientEvents).map(\.id))
        for app in former.pusherApps {
            let name = "pusher_app \(SettingText.quote(app.id))"
            if !appPrefixes.contains(app.roomPrefix), app.sharesRooms || !new.auth.knowsUsers { missing.append(name) }
            if !app.allowsClientEvents, talkative.contains(app.id) { missing.append("client_events of \(name)") }
        }
        let (old, next) = (former.auth, new.auth)
        if old.deniesByDefault, !next.deniesByDefault { missing.append("auth.default_access = \"deny\"") }
        if !old.origins.isEmpty, next.origins.isEmpty { missing.append("auth.origins") }
        return missing
            + emptied(["auth.connect_url": \.auth.connectURL, "auth.refresh_url": \.auth.refreshURL], former, new)
    }

    /// Compares two files, for the settings that components take from there.
    static func ofCredentials(from former: ClusterConfiguration, to new: ClusterConfiguration) -> [String] {
        let unlimited = Set(new.apiKeys.filter(\.prefixes.isEmpty).map(\.name))
        let keys = former.apiKeys.filter { !$0.prefixes.isEmpty && unlimited.contains($0.name) }
        let settings: KeyValuePairs<String, KeyPath<ClusterConfiguration, String>> = [
            "auth.token_audience": \.auth.tokenAudience, "auth.token_issuer": \.auth.tokenIssuer,
            "tls.client_ca": \.tls.clientAuthorities,
        ]
        return emptied(settings, former, new) + keys.map { "the prefixes of api_key \(SettingText.quote($0.name))" }
    }

    private static func emptied(
        _ settings: KeyValuePairs<String, KeyPath<ClusterConfiguration, String>>,
        _ former: ClusterConfiguration,
        _ new: ClusterConfiguration
    ) -> [String] {
        settings.filter { !former[keyPath: $0.value].isEmpty && new[keyPath: $0.value].isEmpty }.map { $0.key }
    }

    private static func opens(_ prefix: String, from former: ClusterConfiguration, to new: ClusterConfiguration) -> Bool
    {
        let (old, next) = (former.namespace(for: prefix.utf8), new.namespace(for: prefix.utf8))
        let isGone = old.prefix == prefix && (next.prefix != prefix || next.isImplied && !old.isImplied)
        let pairs = Array(zip(audiences(of: old, former.auth), audiences(of: next, new.auth)))
        if pairs.contains(where: { (isGone || $1.lacksRestriction(of: $0)) && $1.exceeds($0) }) { return true }
        // The rest only restricts clients who get in.
        guard pairs.contains(where: { $1.hasGuests || $1.hasAllUsers || !$1.roles.isEmpty }) else { return false }
        if !old.sharedCursorRoles.isEmpty, next.sharedCursorRoles.isEmpty, !new.auth.closesRooms { return true }
        return !old.subRefreshURL.isEmpty && next.subRefreshURL.isEmpty
            || old.clientKey != .any && next.clientKey == .any
    }

    private static func audiences(of rules: Namespace, _ auth: ClusterConfiguration.Auth) -> [Audience] {
        [
            Audience(
                roles: rules.subscribeRoles,
                isAnonymous: rules.anonymousSubscribe,
                hook: rules.subscribeURL,
                auth
            ),
            Audience(roles: rules.publishRoles, isAnonymous: rules.anonymousPublish, hook: rules.publishURL, auth),
        ]
    }
}
