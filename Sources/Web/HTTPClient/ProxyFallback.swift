import HTTP
import Locks

/// Finds out whether a server at a private address is reached through the environment's proxy or directly. Such a proxy
/// is often meant for the internet only, and refuses private addresses.
///
/// The first route that gets a regular answer is kept. All clients of the process share what they have found.
struct ProxyFallback {
    private struct Choice {
        var isDirect = false
        var isSettled = false
    }

    /// One entry for each configured server.
    private static let choices = Lock([String: Choice]())

    private let key: String

    init(server: HTTPURL, proxy: HTTPURL) { key = "\(server.origin) \(proxy.origin)" }

    /// The route to try first. Once it is settled, the other one is not tried.
    var route: (isDirect: Bool, isSettled: Bool) {
        let choice = ProxyFallback.choices.withLock { $0[key] } ?? Choice()
        return (choice.isDirect, choice.isSettled)
    }

    /// Records how a route has fared, and returns whether it works.
    func note(_ result: Result<HTTPClient.Response, HTTPClient.Failure>, isDirect: Bool) -> Bool {
        // Proxies refuse with these statuses, and so may the server itself.
        let works = (try? result.get().status).map { $0 != 403 && $0 != 407 && $0 < 500 } ?? false
        ProxyFallback.choices.withLock { choices in
            guard choices[key]?.isSettled != true else { return }
            choices[key] = Choice(isDirect: works == isDirect, isSettled: works)
        }
        return works
    }
}
