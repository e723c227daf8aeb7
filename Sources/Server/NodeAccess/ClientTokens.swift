import ClusterConfiguration
import EventLoops
import HTTP
import HTTPClient
import Locks
import Logging
import NIOCore
import NodeKit
import NodeSettings
import Primitives
import Tokens

/// The signing keys that verify client tokens. Reloaded when the configuration or the key file changes.
package final class ClientTokens: Sendable {
    package let keys: TokenKeys
    private let changes: FileChanges
    /// The signing keys fetched from a URL. Nil until the first successful fetch.
    private let fetched = RankedLock<String?>(.registry, nil)

    /// Returns nil if token authentication is off.
    package init?(_ configuration: ClusterConfiguration, _ live: LiveSettings) throws(NodeError) {
        guard configuration.auth.hasTokens else { return nil }
        let source = configuration.auth.tokenKeys
        let areFetched = HTTPURL(source) != nil
        changes = FileChanges([source])
        keys = TokenKeys(try configuration.auth.readTokenRules(), areFetched: areFetched)
        live.add(["token_secret", "token_keys", "token_audience", "token_issuer", "token_roles"].map { "auth.\($0)" }) {
            [self] new in
            guard new.auth.hasTokens else { throw NodeError.tokens("turning off tokens requires a restart") }
            guard new.auth.tokenKeys == source || !areFetched && HTTPURL(new.auth.tokenKeys) == nil else {
                throw NodeError.tokens("auth.token_keys: changing the URL requires a restart")
            }
            let rules = try new.auth.readTokenRules(fetched: fetched.withLock { $0 })
            return { [keys] in keys.use(rules) }
        }
    }

    /// Reloads the key file whenever it changes. If it is invalid, the previous keys stay in use.
    package func follow(_ live: LiveSettings, _ shard: Shard?, _ logger: Logger) async throws {
        if let url = HTTPURL(live.current.auth.tokenKeys), let shard {
            return try await follow(url, live, shard, logger)
        }
        try await changes.follow(.tokenKeys, live, logger) {
            [live.current.auth.tokenKeys]
        } reload: {
            use(try live.current.auth.readTokenRules(), logger)
        }
    }

    private func use(_ rules: TokenRules, _ logger: Logger) {
        keys.use(rules)
        logger.notice("reloaded the token signing keys", metadata: ["keys": "\(rules.keyCount)"])
        ClientTokens.warn(of: rules, logger)
    }

    private static func warn(of rules: TokenRules, _ logger: Logger) {
        for reason in rules.skippedKeys { logger.warning("auth.token_keys has a key that is not used: \(reason)") }
    }

    // MARK: Signing keys from a URL

    /// Seconds between fetches: normally, and after a failure or a token with an unknown key.
    private static let (refresh, retry) = (60, 5)

    private func follow(_ url: HTTPURL, _ live: LiveSettings, _ shard: Shard, _ logger: Logger) async throws {
        let client = try HTTPClient(url, live.current.httpClientOptions, on: shard)
        var hasFailed = fetched.withLock { $0 == nil }
        while true {
            for second in 1...ClientTokens.refresh {
                try await Task.sleep(for: .seconds(1))
                if second >= ClientTokens.retry, hasFailed || keys.takeMissing() { break }
            }
            hasFailed = !(await fetch(client, live, logger))
        }
    }

    /// Valid signing keys have been fetched.
    var hasFetched: Bool { fetched.withLock { $0 != nil } }

    /// Fetches the signing keys, if they are at a URL, before clients are accepted.
    package func fetchFirst(_ live: LiveSettings, _ shard: Shard?, _ logger: Logger) async throws {
        guard let url = HTTPURL(live.current.auth.tokenKeys), let shard else {
            if let rules = try? live.current.auth.readTokenRules() { ClientTokens.warn(of: rules, logger) }
            return
        }
        _ = await fetch(try HTTPClient(url, live.current.httpClientOptions, on: shard), live, logger)
    }

    private func fetch(_ client: HTTPClient, _ live: LiveSettings, _ logger: Logger) async -> Bool {
        func keepKeys(because reason: String) {
            keys.waitLonger()
            live.noteReload(of: .tokenKeys, failure: reason)
            logger.error("keeping the previous token signing keys: \(reason)")
        }
        switch await ClientTokens.fetch(client, timeout: live.current.httpClient.keysTimeout) {
        case .success(let text):
            do throws(NodeError) {
                if text != fetched.withLock({ $0 }) {
                    let rules = try live.current.auth.readTokenRules(fetched: text)
                    fetched.withLock { $0 = text }
                    use(rules, logger)
                }
                live.noteReload(of: .tokenKeys, failure: nil)
            } catch {
                keepKeys(because: "\(error)")
            }
            return true
        case .failure(let failure):
            keepKeys(because: "auth.token_keys: \(failure)")
            return false
        }
    }

    private static func fetch(_ client: HTTPClient, timeout: Interval) async -> Result<String, any Error> {
        await withCheckedContinuation { continuation in
            client.shard.loop.execute {
                client.send("GET", headers: [("Accept", "application/json")], timeout: timeout) { result in
                    continuation.resume(returning: Result { try result.get().text() })
                }
            }
        }
    }
}

extension HTTPClient.Response {
    fileprivate func text() throws -> String {
        guard status == 200 else {
            let redirect =
                location.map { ", a redirect to \(URLSecrets.hidden(in: $0).prefix(200)), which is not followed" } ?? ""
            throw HTTPClient.Failure("the URL returned \(status)\(redirect)")
        }
        return try ClusterConfiguration.decodeText(body, from: "the answer")
    }
}

extension ClusterConfiguration.Auth {
    /// - Parameter text: the fetched keys, if `token_keys` is a URL. Nil before the first fetch.
    package func readTokenRules(fetched text: String? = nil) throws(NodeError) -> TokenRules {
        var file = text
        do throws(ConfigurationError) {
            if !tokenKeys.isEmpty, HTTPURL(tokenKeys) == nil { file = try ClusterConfiguration.readFile(tokenKeys) }
        } catch {
            throw .tokens("auth.token_keys: \(error)")
        }
        do throws(TokenKeyError) {
            return try TokenRules(
                secret: tokenSecret.text,
                file: file,
                audience: tokenAudience,
                issuer: tokenIssuer,
                roles: tokenRoles
            )
        } catch {
            throw .tokens("auth.token_keys: \(URLSecrets.hidden(inAny: tokenKeys)): \(error)")
        }
    }
}
