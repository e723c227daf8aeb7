import Dispatch
import Glibc

/// The system resolver's answer for one host.
package struct HostLookup: Sendable {
    /// IP addresses in the resolver's order. Empty if the lookup has failed.
    package var addresses: [String] = []
    /// What to report if there are no addresses.
    package private(set) var failure = "unknown host"

    package init() {}

    /// Looks up `host` on a thread of its own, and calls `done` there. A dead name server blocks that thread for many
    /// seconds, which a shared pool could not afford.
    package static func start(_ host: String, done: @escaping @Sendable (HostLookup) -> Void) {
        DispatchQueue(label: "lookup").async { done(HostLookup(blockingFor: host)) }
    }

    package init(_ host: String) async {
        self = await withCheckedContinuation { continuation in
            HostLookup.start(host) { continuation.resume(returning: $0) }
        }
    }

    private init(blockingFor host: String) {
        var hints = addrinfo()
        hints.ai_family = AF_UNSPEC
        hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        var first: UnsafeMutablePointer<addrinfo>?
        let code = getaddrinfo(host, "0", &hints, &first)
        guard code == 0, let first else {
            if code == EAI_AGAIN { failure += " (no name server could answer)" }
            return
        }
        defer { freeaddrinfo(first) }
        for entry in sequence(first: first.pointee, next: { $0.ai_next?.pointee }) {
            // Unlike inet_ntop, this keeps the zone of a link-local address.
            var text = [CChar](repeating: 0, count: 128)
            guard getnameinfo(entry.ai_addr, entry.ai_addrlen, &text, 128, nil, 0, NI_NUMERICHOST) == 0 else {
                continue
            }
            let address = String(decoding: text.prefix { $0 != 0 }.map { UInt8($0) }, as: UTF8.self)
            if !addresses.contains(address) { addresses.append(address) }
        }
    }
}
