/// The list of the files that an AOF consists of since Redis 7. Source: aof.c of Redis 7.0 (aofLoadManifestFromFile).
package enum AOFManifest {
    /// Returns the names of the files in the order in which they are read, or nil if the text is not a manifest.
    /// History files are left out, because a newer base has replaced them.
    package static func files(of text: String) -> [String]? {
        var base: [String] = []
        var increments: [(sequence: Int, name: String)] = []
        for line in text.drop(while: { $0 == "\u{FEFF}" }).split(whereSeparator: \.isNewline) where !line.hasPrefix("#")
        {
            let words = line.split(separator: " ").map(String.init)
            var fields: [String: String] = [:]
            for index in stride(from: 0, to: words.count - 1, by: 2) { fields[words[index]] = words[index + 1] }
            guard let name = fields["file"], let sequence = fields["seq"].flatMap({ Int($0) }), !name.contains("/")
            else { return nil }
            switch fields["type"] {
            case "b": base.append(name)
            case "i": increments.append((sequence, name))
            case "h": break
            default: return nil
            }
        }
        guard base.count <= 1 else { return nil }
        return base + increments.sorted { $0.sequence < $1.sequence }.map(\.name)
    }
}
