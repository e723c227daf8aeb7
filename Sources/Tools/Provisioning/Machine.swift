import ClusterConfiguration
import Primitives

package struct ProvisioningError: Error, CustomStringConvertible {
    package let description: String

    init(_ description: String) { self.description = description }
}

/// A machine that will run one node.
package struct Machine: Equatable {
    package let node: String
    package let host: String
    package let zone: String

    /// Parses arguments of the form `[NODE=]HOST[/ZONE]`. By default, nodes are numbered, and each is its own zone.
    package static func parse(_ arguments: [String]) throws -> [Machine] {
        var machines: [Machine] = []
        for argument in arguments.flatMap({ $0.split(separator: ",") }) {
            let machine = try Machine(argument, number: machines.count + 1)
            if machines.contains(where: { $0.node == machine.node || $0.hasHost(machine.host) }) {
                throw ProvisioningError("\(argument): each node needs its own name and its own host")
            }
            machines.append(machine)
        }
        guard !machines.isEmpty else { throw ProvisioningError("name at least one host") }
        if machines.count > 1, let local = machines.first(where: { ClusterConfiguration.Node.isLoopback($0.host) }) {
            throw ProvisioningError(
                "\(local.host): other machines cannot reach it. For several nodes on one machine, use `vencejo cluster`"
            )
        }
        return machines
    }

    /// Whether `other` is this machine's host, in any spelling.
    private func hasHost(_ other: String) -> Bool {
        IPAddress(host).map { $0 == IPAddress(other) } ?? (host.split(separator: ".") == other.split(separator: "."))
    }

    private init(_ argument: Substring, number: Int) throws {
        let named = argument.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
        let located = named[named.count - 1].split(separator: "/", omittingEmptySubsequences: false)
        guard located.count <= 2, !located.contains("") else {
            throw ProvisioningError("\(argument): expected [NODE=]HOST[/ZONE], such as 10.0.0.1 or n1=a.example/east")
        }
        node = named.count == 2 ? String(named[0]) : "n\(number)"
        host = located[0].lowercased()
        zone = located.count == 2 ? String(located[1]) : node
        // The name becomes a directory.
        guard Machine.isName(node), node != ClusterFiles.authorities else {
            throw ProvisioningError("\(argument): a node's name has letters, digits, `.`, `_` and `-`, and is not `ca`")
        }
        guard !hasHost("0.0.0.0"), !hasHost("::"), !host.contains(where: "%*".contains) else {
            throw ProvisioningError("\(argument): use the address at which the other machines reach this one")
        }
        _ = try Machine.alternativeName(host)
    }

    /// The entry for `host` among a certificate's subject alternative names.
    static func alternativeName(_ host: String) throws -> String {
        if IPAddress(host) != nil { return "IP:\(host)" }
        let name = host.hasSuffix(".") ? host.dropLast() : host[...]
        guard isName(name.dropFirst(name.hasPrefix("*.") ? 2 : 0)) else {
            throw ProvisioningError("\(host): expected a host name or an IP address, without a user, port or brackets")
        }
        return "DNS:\(name)"
    }

    private static func isName(_ text: some StringProtocol) -> Bool {
        text.split(separator: ".", omittingEmptySubsequences: false).allSatisfy { label in
            !label.isEmpty && label.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-_".contains($0)) }
        }
    }
}
