import ClientProtocol
import EventLoops
import HTTPClient
import Primitives
import Sessions
import SystemOpenSSL
import WebSocket

/// Posts a room's messages to a URL, signed according to Standard Webhooks. Confined to the shard's loop.
/// Source: https://github.com/standard-webhooks/standard-webhooks/blob/main/spec/standard-webhooks.md
package final class Webhook: EventReceiver {
    private let name: String
    private let client: HTTPClient
    private let key: [UInt8]
    private let timeout: Interval

    package init(name: String, _ url: HTTPURL, key: [UInt8], timeout: Interval, on shard: Shard) throws(OpenSSLError) {
        self.name = name
        self.key = key
        self.timeout = timeout
        // A 302 or 303 turns the POST into a GET, whose success would be mistaken for delivery of the events.
        client = try HTTPClient(url, on: shard, followsRedirects: false)
    }

    package func send(_ events: [ForwardedEvent], _ done: @escaping (String?) -> Void) {
        var body = Array(#"{"webhook":"#.utf8)
        JSONWriter.append(text: name, to: &body)
        body += #","events":["#.utf8
        body += events.map(\.json).joined(separator: [UInt8(ascii: ",")])
        body += "]}".utf8
        // The same events have the same id, whichever node sends them.
        let id = "\(String(decoding: events.first?.id ?? [], as: UTF8.self))_\(events.count)"
        let time = String(WallClock.now() / 1000)
        guard let code = try? Digest.hmacSHA256(key: key, message: Array("\(id).\(time).".utf8) + body) else {
            return done("the request cannot be signed")
        }
        let headers = [
            ("Content-Type", "application/json"), ("webhook-id", id), ("webhook-timestamp", time),
            ("webhook-signature", "v1," + String(decoding: Base64.standard.encode(code), as: UTF8.self)),
        ]
        client.send("POST", headers: headers, body: body, timeout: timeout) { result in
            switch result {
            case .success(let response) where (200..<300).contains(response.status): done(nil)
            case .success(let response): done("the receiver has answered \(response.status)")
            case .failure(let failure): done(failure.description)
            }
        }
    }
}
