/// Keeps passwords out of what SLOWLOG and MONITOR show.
enum CommandSecrets {
    /// Returns the command with `(redacted)` in place of each argument that may be a secret.
    static func redacted(_ arguments: [[UInt8]]) -> [[UInt8]] {
        guard let first = firstSecret(in: arguments) else { return arguments }
        return arguments.enumerated().map { $0 < first ? $1 : Array("(redacted)".utf8) }
    }

    private static func firstSecret(in arguments: [[UInt8]]) -> Int? {
        guard arguments.count > 1 else { return nil }
        func word(_ index: Int) -> String { String(decoding: arguments[index].prefix(64), as: UTF8.self).lowercased() }
        switch word(0) {
        case "auth", "hello", "migrate": return 1
        case "acl": return 2
        case "config", "sentinel":
            // Also parameters that this server does not have, such as tls-key-file-pass or Valkey's primaryauth.
            let name = arguments.indices.dropFirst(2).first { index in
                ["auth", "pass", "secret", "masteruser"].contains { word(index).contains($0) }
            }
            return name.map { $0 + 1 }
        default: return nil
        }
    }
}
