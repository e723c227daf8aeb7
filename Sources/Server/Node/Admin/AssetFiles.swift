import Assets

/// The files that are compiled into the binary.
package enum AssetFiles {
    /// The project's `cluster.toml`, with which `vencejo cluster` begins if there is none.
    package static var starter: String { String(decoding: bytes("cluster.toml") ?? [], as: UTF8.self) }
    /// The page that `vencejo cluster` serves at `/`.
    static var chat: [UInt8] { bytes("chat.html") ?? [] }
    /// The JavaScript module that the gateway serves at `/outbox.js`.
    static var outbox: [UInt8] { bytes("outbox.js") ?? [] }

    private static let types = [
        "css": "text/css; charset=utf-8", "js": "text/javascript; charset=utf-8", "svg": "image/svg+xml",
    ]

    /// The file of the console at a path of the admin port.
    static func console(at path: String) -> (type: String, body: [UInt8])? {
        if path == "/" { return bytes("Console/index.html").map { ("text/html; charset=utf-8", $0) } }
        if path == "/console/runbooks.md" { return bytes("runbooks.md").map { ("text/plain; charset=utf-8", $0) } }
        let (folder, suffix) = ("/console/", String(path.split(separator: ".").last ?? ""))
        guard path.hasPrefix(folder), !path.utf8.contains(0), let type = types[suffix] else { return nil }
        return bytes("Console/" + path.dropFirst(folder.count)).map { (type, $0) }
    }

    private static func bytes(_ path: String) -> [UInt8]? {
        vencejo_asset(path).map { Array(String(cString: $0).utf8) }
    }
}
