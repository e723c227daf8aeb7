import HTTP
import Primitives

/// Decides which requests go through a forward proxy. Those to loopback never do.
package struct ProxyRules: Sendable {
    package enum Route: Equatable, Sendable {
        case direct
        /// `source` names the setting or variable.
        case proxy(HTTPURL, source: String)
        /// The value is not the URL of an HTTP proxy, so requests are sent directly.
        case unusable(source: String)
    }

    private var plain = Route.direct
    private var secure = Route.direct
    private var exceptions: [String] = []
    /// Only the environment names the proxy, so it may not be meant for this program's servers.
    private(set) var isImplicit = false

    /// Uses no proxy.
    package init() {}

    package init(_ proxy: String, source: String, except hosts: [String]) {
        plain = ProxyRules.route(through: proxy, source: source)
        secure = plain
        exceptions = hosts
    }

    /// Reads the variables that curl reads, and `HTTP_PROXY`. Lower-case names take precedence.
    package init(environment: [String: String], except hosts: [String]) {
        func variable(_ names: String...) -> (name: String, value: String)? {
            for name in names.flatMap({ [$0, $0.uppercased()] }) {
                if let value = environment[name], !value.isEmpty { return (name, value) }
            }
            return nil
        }
        func route(_ name: String) -> Route {
            variable(name, "all_proxy").map { ProxyRules.route(through: $0.value, source: $0.name) } ?? .direct
        }
        isImplicit = true
        plain = route("http_proxy")
        secure = route("https_proxy")
        let listed = variable("no_proxy")?.value ?? ""
        exceptions = hosts + listed.split { $0 == "," || $0.isWhitespace }.map(String.init)
    }

    /// The default scheme and port are curl's.
    private static func route(through proxy: String, source: String) -> Route {
        let url = HTTPURL(proxy.contains("://") ? proxy : "http://" + proxy, plainPort: 1080)
        return url.map { .proxy($0, source: source) } ?? .unusable(source: source)
    }

    package func route(to url: HTTPURL) -> Route {
        let direct = ["localhost", "127.0.0.0/8", "::1", "0.0.0.0", "::"] + exceptions
        if direct.contains(where: { ProxyRules.exception($0, covers: url) }) { return .direct }
        return url.isSecure ? secure : plain
    }

    private static func exception(_ entry: String, covers url: HTTPURL) -> Bool {
        if entry == "*" { return true }
        let port = ":\(url.port)"
        let host = IPNetwork(entry) == nil && entry.hasSuffix(port) ? String(entry.dropLast(port.count)) : entry
        if let address = IPAddress(url.host) {
            return IPNetwork(host.filter { $0 != "[" && $0 != "]" })?.contains(address) == true
        }
        let domain = host.lowercased().trimmingPrefix("*").split(separator: ".")
        return !domain.isEmpty && url.host.lowercased().split(separator: ".").suffix(domain.count).elementsEqual(domain)
    }
}
