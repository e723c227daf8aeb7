import EventLoops
import Primitives
import SystemOpenSSL

/// A request to S3, and its signature: AWS Signature Version 4, in the `Authorization` header. libcurl can sign too,
/// but older versions do not sort the query.
struct S3Request {
    var method: String
    var key = ""
    var query: [String: String] = [:]
    /// Names are in lower case.
    var headers: [String: String] = [:]
    var body: [UInt8] = []
    /// The root element of a complete answer, if that is XML.
    var answer: String?
    var timeout = Interval.seconds(20)
    /// Nil for the usual number.
    var attempts: Int?

    /// Percent-encodes all but the unreserved characters of RFC 3986.
    static func escaped(_ text: String, keeping kept: String = "") -> String {
        text.utf8.map { byte in
            let character = Character(UnicodeScalar(byte))
            let isPlain = character.isLetter || character.isNumber || ("-._~" + kept).contains(character)
            return character.isASCII && isPlain ? String(character) : "%" + Hex.text([byte]).uppercased()
        }.joined()
    }

    /// Sorted by name, as the signature needs it.
    static func encoded(_ query: [String: String]) -> String {
        query.sorted { $0.key < $1.key }.map { "\(escaped($0.key))=\(escaped($0.value))" }.joined(separator: "&")
    }

    /// Returns the path and query, and all headers.
    ///
    /// - Parameter root: the bucket's path on the host, without a final slash.
    func signed(host: String, root: String, region: String, by credentials: AWSCredentials, at time: Timestamp) throws
        -> (target: String, headers: [String: String])
    {
        func hash(_ bytes: [UInt8]) throws -> String { Hex.text(try Digest.sha256(bytes)) }
        let path = key.isEmpty && !root.isEmpty ? root : root + "/" + S3Request.escaped(key, keeping: "/")
        let (date, payload) = (UTCText.of(time).filter { $0 != ":" && $0 != "-" }, try hash(body))
        var headers = headers
        headers["host"] = host
        headers["x-amz-date"] = date
        headers["x-amz-content-sha256"] = payload
        headers["x-amz-security-token"] = credentials.token
        let sorted = headers.sorted { $0.key < $1.key }
        let (names, lines) = (sorted.map(\.key).joined(separator: ";"), sorted.map { "\($0.key):\($0.value)\n" })
        let query = S3Request.encoded(query)
        let canonical = [method, path, query, lines.joined(), names, payload].joined(separator: "\n")
        let steps = [String(date.prefix(8)), region, "s3", "aws4_request"]
        let scope = steps.joined(separator: "/")
        let text = "AWS4-HMAC-SHA256\n\(date)\n\(scope)\n\(try hash(Array(canonical.utf8)))"
        let signature = try (steps + [text]).reduce(Array("AWS4\(credentials.secret)".utf8)) {
            try Digest.hmacSHA256(key: $0, message: Array($1.utf8))
        }
        headers["authorization"] =
            "AWS4-HMAC-SHA256 Credential=\(credentials.id)/\(scope), SignedHeaders=\(names), "
            + "Signature=\(Hex.text(signature))"
        return (query.isEmpty ? path : "\(path)?\(query)", headers)
    }
}
