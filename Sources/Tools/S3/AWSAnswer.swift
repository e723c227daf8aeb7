import EventLoops
import Glibc
import HTTPClient
import Primitives

/// Why a request to S3 has failed.
package struct S3Failure: Error, CustomStringConvertible {
    package var description: String
    /// The service's name for the error, such as `NoSuchKey`.
    var code: String?
    /// The service cannot be reached or is failing, so this says nothing about the object.
    package var isOutage = false
}

/// Reads the answers of S3 and STS. Their XML is so regular that it is enough to search for the tags.
extension HTTPClient.Response {
    /// Includes those after which botocore retries, in its standard and its legacy mode.
    private static let temporaryCodes: Set = [
        "BadDigest", "BandwidthLimitExceeded", "EC2ThrottledException", "IDPCommunicationError", "IncompleteBody",
        "InternalError", "LimitExceededException", "PriorRequestNotComplete", "ProvisionedThroughputExceededException",
        "RequestLimitExceeded", "RequestThrottled", "RequestThrottledException", "RequestTimeout",
        "RequestTimeoutException", "SlowDown", "ThrottledException", "Throttling", "ThrottlingException",
        "TooManyRequestsException", "TransactionInProgressException",
    ]

    /// The texts of all elements with this name.
    func texts(_ name: String) -> [String] {
        let (open, close) = ("<\(name)>", "</\(name)>")
        return String(decoding: body, as: UTF8.self).withCString { document in
            var (rest, texts) = (document, [String]())
            while let tag = strstr(rest, open), let end = strstr(tag, close) {
                let start = tag + open.utf8.count
                let text = String(decoding: UnsafeRawBufferPointer(start: start, count: end - start), as: UTF8.self)
                texts.append(HTTPClient.Response.unescaped(text))
                rest = UnsafePointer(end)
            }
            return texts
        }
    }

    func text(_ name: String) -> String? { texts(name).first }

    private static func unescaped(_ text: String) -> String {
        let named: [Substring: UInt32] = ["amp": 38, "lt": 60, "gt": 62, "quot": 34, "apos": 39]
        let pieces = text.unicodeScalars.split(separator: "&", omittingEmptySubsequences: false)
        return pieces.dropFirst().reduce(String(pieces[0])) { text, piece in
            let name = Substring(piece.prefix { $0 != ";" })
            let number = name.hasPrefix("#x") ? UInt32(name.dropFirst(2), radix: 16) : UInt32(name.dropFirst())
            guard let scalar = (named[name] ?? number).flatMap(UnicodeScalar.init) else { return text }
            return text + String(scalar) + String(piece.dropFirst(name.unicodeScalars.count + 1))
        }
    }

    /// The time in a header such as `Date: Sun, 06 Nov 1994 08:49:37 GMT`.
    func time(_ name: String) -> Timestamp? {
        let months = "Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec".split(separator: " ")
        let words = (header(name) ?? "").split(separator: " ")
        guard words.count == 6, let month = months.firstIndex(of: words[2]) else { return nil }
        return UTCText.parse("\(words[3])-\(month < 9 ? "0" : "")\(month + 1)-\(words[1])T\(words[4])Z")
    }

    /// Nil for a success. S3 sends the status 200 before it has done slow work, so a failure may have it too.
    ///
    /// - Parameter root: the root element of a complete answer, if that is XML.
    func failure(expecting root: String?) -> S3Failure? {
        let isSuccess = 200..<300 ~= status
        func ends(_ root: String) -> Bool { String(decoding: body.suffix(256), as: UTF8.self).contains("</\(root)>") }
        if isSuccess, root.map(ends) ?? true { return nil }
        let code = text("Code")
        let reason =
            code.map { "\($0): \(text("Message") ?? "")" } ?? (isSuccess ? "an incomplete answer" : "no reason")
        let mayPass = code.map(HTTPClient.Response.temporaryCodes.contains) ?? isSuccess
        return S3Failure(
            description: "\(reason.prefix(300)) (status \(status))",
            code: code,
            isOutage: mayPass || [408, 429, 500, 502, 503, 504, 509].contains(status)
        )
    }
}
