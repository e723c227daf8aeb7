import HTTP
import TOML

extension ClusterConfiguration {
    /// `[[hook]]`: settings for the requests to one URL of a hook or an RPC backend.
    package struct HookOptions: Sendable, Equatable {
        package var url = ""
        package var headers: [FixedHeader] = []

        package init() {}

        static let settings: [Setting<Self>] = [
            .text(
                "url",
                \.url,
                limit: 4096,
                required: true,
                "A URL exactly as the setting of a hook or RPC backend has it."
            )
            .reloading,
            .headers("headers", \.headers, "Headers for these requests. They replace those of `auth.hook_headers`.")
                .reloading,
        ]
    }

    /// The headers that the configuration adds to the requests to a hook.
    package func hookHeaders(for url: String) -> [FixedHeader] {
        let own = hooks.first { $0.url == url }?.headers ?? []
        let names = Set(own.map { $0.name.lowercased() })
        return auth.hookHeaders.filter { !names.contains($0.name.lowercased()) } + own
    }

    func validateHookOptions(_ problems: inout ProblemList) {
        var urls = Set([auth.connectURL, gateway.rpcURL] + sessionHooks.map(\.url) + gateway.routes.map(\.1))
        for (index, hook) in hooks.enumerated() where urls.remove(hook.url) == nil {
            problems.add(
                "hook[\(index)].url",
                value: .string(URLSecrets.hidden(in: hook.url)),
                "must be the URL of a hook or an RPC backend, spelled as there, and listed once"
            )
        }
    }
}
