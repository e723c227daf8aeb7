import HTTPClient
import Primitives
import SystemOpenSSL

/// An object or a folder in S3 or a compatible store: `s3://bucket/key`. Nothing in the key is escaped.
package struct S3Path: Sendable, CustomStringConvertible {
    /// The most that is read at once, and the least that is written. S3 refuses parts below 5 MiB, except the last.
    package static let partSize = 8 << 20

    private let bucket: String
    let key: String

    /// Nil if the text does not begin with `s3://`.
    package init?(_ text: String) {
        guard text.hasPrefix("s3://") else { return nil }
        bucket = String(text.dropFirst(5).prefix { $0 != "/" })
        // Some stores resolve `//`, `.` and `..` in a key, but not in the prefix of a list.
        var names: [Substring] = []
        for name in text.dropFirst(5 + bucket.count).split(separator: "/") where name != "." {
            if name == ".." { _ = names.popLast() } else { names.append(name) }
        }
        key = names.joined(separator: "/")
    }

    private init(bucket: String, key: String) { (self.bucket, self.key) = (bucket, key) }

    package var description: String { "s3://\(bucket)/\(key)" }

    func appending(_ suffix: String) -> S3Path { S3Path(bucket: bucket, key: key + suffix) }

    @discardableResult
    func send(_ request: S3Request) throws -> HTTPClient.Response {
        var request = request
        request.key = key
        return try S3Bucket.named(bucket).send(request)
    }

    /// The names of the objects directly in this folder.
    package func list() throws -> [String] { try (key.isEmpty ? self : appending("/")).continuations() }

    /// What follows this key in the keys that begin with it, if that has no slash.
    func continuations() throws -> [String] {
        var query = ["list-type": "2", "prefix": key, "delimiter": "/"]
        var found: [String] = []
        // A page may be short, or even empty, without being the last.
        for _ in 0..<10_000 {
            let page = try S3Bucket.named(bucket).send(
                S3Request(method: "GET", query: query, answer: "ListBucketResult")
            )
            found += page.texts("Key").map { String(decoding: $0.utf8.dropFirst(key.utf8.count), as: UTF8.self) }
            guard page.text("IsTruncated") == "true" else { return found }
            guard let token = page.text("NextContinuationToken"), found.count < 100_000 else { break }
            query["continuation-token"] = token
        }
        throw S3Failure(description: "\(self): the list of objects does not end. Use a prefix with only backups")
    }

    /// Returns up to `count` bytes, and the size of the object.
    package func read(_ count: Int, at offset: Int) throws -> (bytes: [UInt8], size: Int) {
        let range = ["range": "bytes=\(offset)-\(offset + count - 1)"]
        let response: HTTPClient.Response
        do {
            response = try send(S3Request(method: "GET", headers: range, timeout: S3Path.timeout(for: count)))
        } catch let failure as S3Failure where failure.code == "InvalidRange" {
            return ([], offset)
        }
        let (bytes, part) = (response.body, response.header("content-range"))
        let total = part?.split(separator: "/").last.map(String.init) ?? response.header("content-length")
        // A proxy's error page has no ETag.
        func isWholeObject(_ size: Int) -> Bool { offset == 0 && bytes.count == size && response.header("etag") != nil }
        guard let size = total.flatMap({ Int($0) }),
            part?.hasPrefix("bytes \(offset)-") ?? isWholeObject(size)
        else { throw S3Failure(description: "\(self): the store does not answer with the requested range") }
        return (bytes, size)
    }

    /// Writes the object, or with a query one of its parts. Returns the ETag.
    @discardableResult
    func put(_ bytes: [UInt8], query: [String: String] = [:]) throws -> String? {
        var request = S3Request(method: "PUT", query: query, body: bytes, timeout: S3Path.timeout(for: bytes.count))
        // Buckets with Object Lock insist on it. OpenSSL has no MD5 in FIPS mode.
        if let digest = try? Digest.md5(bytes) {
            request.headers["content-md5"] = String(decoding: Base64.standard.encode(digest), as: UTF8.self)
        }
        return try send(request).header("etag")
    }

    package func remove() throws { try send(S3Request(method: "DELETE")) }

    /// A part of 8 MiB times out on a link that is slower than about 160 KB/s, and a very large one below 260 KB/s.
    private static func timeout(for bytes: Int) -> Interval { .seconds(20 + UInt64(bytes >> 18)) }
}
