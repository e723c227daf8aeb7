import JSON

/// Words the error for a key that its table does not have.
enum UnknownKey {
    /// A longer list would hide the error.
    private static let listedMax = 12

    /// - Parameter spelling: how a key is written in the file, such as `[[node]]` for `node`.
    static func reason(_ key: String, among keys: [String], spelling: (String) -> String = { $0 }) -> String {
        if let near = NearestName.find(key, among: keys) { return "unknown key; did you mean \(spelling(near))?" }
        guard keys.count <= listedMax else { return "unknown key; `vencejo config settings` lists all settings" }
        return "unknown key; this table has \(keys.map(spelling).joined(separator: ", "))"
    }
}
