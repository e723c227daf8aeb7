import COpenSSL
import Glibc
import Primitives

/// Does what Pusher's libraries do for one app, in a browser and in a backend.
enum PusherLibrary {
    private static let id: String = "1001"
    private static let key: String = "shop"
    private static let secret: String = "a-pusher-secret-only-for-this-count"

    /// The app's table in cluster.toml.
    static let table: String = "[[pusher_app]]\nid = \"\(id)\"\nkey = \"\(key)\"\nsecret = \"\(secret)\""

    /// Connects, and subscribes to a private channel.
    static func subscriber(of channel: String, port: UInt16) throws -> CountClient {
        let client = try CountClient(port: port, upgrading: "/app/\(key)?protocol=7&client=js&version=8.4.0")
        let socket: String = try client.text(after: #"\"socket_id\":\""#, before: #"\""#)
        let data: String = #"{"auth":"\#(key):\#(signature(of: "\(socket):\(channel)"))","channel":"\#(channel)"}"#
        try client.send(CountClient.frame(#"{"event":"pusher:subscribe","data":\#(data)}"#))
        try client.expect("subscription_succeeded")
        return client
    }

    /// Returns a signed request that triggers an event. `data` is JSON without backslashes.
    static func trigger(_ event: String, in channel: String, data: String) -> [UInt8] {
        let quoted: String = data.split(separator: "\"", omittingEmptySubsequences: false).joined(separator: #"\""#)
        let body: String = #"{"name": "\#(event)", "channels": ["\#(channel)"], "data": "\#(quoted)"}"#
        let path: String = "/apps/\(id)/events"
        let query: String = "auth_key=\(key)&auth_timestamp=\(time(nil))&auth_version=1.0&body_md5=\(md5(of: body))"
        return CountClient.post("\(path)?\(query)&auth_signature=\(signature(of: "POST\n\(path)\n\(query)"))", body)
    }

    private static func signature(of text: String) -> String {
        var code = [UInt8](repeating: 0, count: 32)
        HMAC(EVP_sha256(), secret, Int32(secret.utf8.count), text, text.utf8.count, &code, nil)
        return String(decoding: Hex.encode(code), as: UTF8.self)
    }

    private static func md5(of text: String) -> String {
        var digest = [UInt8](repeating: 0, count: 16)
        EVP_Digest(text, text.utf8.count, &digest, nil, EVP_md5(), nil)
        return String(decoding: Hex.encode(digest), as: UTF8.self)
    }
}
