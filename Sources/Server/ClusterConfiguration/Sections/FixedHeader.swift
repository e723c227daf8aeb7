import TOML

/// An HTTP header from the configuration, which a node adds to every request to a hook, an RPC backend or a webhook.
package struct FixedHeader: Sendable, Equatable {
    package let name: String
    package let value: Secret

    /// The headers that the node controls, and that the configuration therefore must not set.
    private static let reservedNames: Set<String> = [
        "accept-encoding", "connection", "content-encoding", "content-length", "content-type", "expect", "host",
        "keep-alive", "proxy-connection", "te", "trailer", "transfer-encoding", "upgrade", "webhook-id",
        "webhook-signature", "webhook-timestamp",
    ]

    /// Replaces `headers` with those of a TOML table. Returns why the table is invalid, or nil if it is valid.
    fileprivate static func read(_ node: TOMLNode, into headers: inout [FixedHeader]) -> Refusal? {
        guard case .table(let members) = node, members.count <= 32 else {
            return Refusal(reason: "must be a table of at most 32 headers, such as { X-Tenant = \"shop\" }")
        }
        headers = []
        for member in members {
            let name = member.key.lowercased()
            // The refusal does not quote an invalid name, because that may be a whole header line with its secret.
            guard (1...255).contains(name.count),
                member.key.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || "-_.".contains($0)) })
            else { return Refusal(reason: "a header's name must have 1...255 letters, digits, -, _ or .") }
            guard !reservedNames.contains(name) else {
                return Refusal(subpath: member.key, reason: "the node controls this header; leave it out")
            }
            guard !headers.contains(where: { $0.name.lowercased() == name }) else {
                return Refusal(subpath: member.key, reason: "is set twice; header names ignore case")
            }
            guard case .string(let value) = member.value, (1...4096).contains(value.utf8.count),
                value.utf8.allSatisfy({ $0 >= 0x20 && $0 != 0x7f })
            else {
                return Refusal(
                    subpath: member.key,
                    reason: "must be a string of 1...4096 bytes without control characters"
                )
            }
            headers.append(FixedHeader(name: member.key, value: Secret(value)))
        }
        return nil
    }
}

extension Setting {
    /// A setting that is an inline table of headers. Their values are secrets, so it renders only their names.
    static func headers(_ key: String, _ path: Path<[FixedHeader]>, _ documentation: String) -> Setting {
        Setting(
            key: key,
            type: "table",
            allowed: "at most 32 headers with values of 1...4096 bytes",
            isSecret: true,
            documentation: documentation,
            render: { section in
                let members: [String] = section[keyPath: path].map { SettingText.quote($0.name) + " = \"...\"" }
                return "{" + members.joined(separator: ", ") + "}"
            },
            assign: { node, section in FixedHeader.read(node, into: &section[keyPath: path]) },
            parse: SettingText.value,
            isSame: { $0[keyPath: path] == $1[keyPath: path] }
        )
    }
}
