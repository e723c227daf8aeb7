import HTTP
import Primitives

/// A file that the gateway serves from memory to anyone.
package struct StaticFile: Sendable {
    package let path: String
    private let type: String
    private let body: [UInt8]
    private let entityTag: String
    private let headers: HTTPHeaders

    package init(path: String, type: String, body: [UInt8], headers: HTTPHeaders = []) {
        self.path = path
        self.type = type
        self.body = body
        entityTag = "\"\(String(CRC32C.checksum(body), radix: 16))\""
        // Browsers revalidate their copy each time, so an upgrade reaches them immediately.
        self.headers =
            headers + [("ETag", entityTag), ("Cache-Control", "no-cache"), ("X-Content-Type-Options", "nosniff")]
    }

    func serve(_ request: HTTPRequest) {
        guard !request.hasCached(entityTag) else { return request.respond(.notModified, headers: headers) }
        request.respond(.ok, headers: headers, type: type, body: body)
    }
}
