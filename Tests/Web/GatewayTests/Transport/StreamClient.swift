import TestKit

/// Reads an endless response. It speaks HTTP/1.0, so there are no chunks.
final class StreamClient {
    private let raw: RawClient
    private var held = ""
    private(set) var head = ""
    /// As an `EventSource` would remember it.
    private(set) var lastID = ""

    init(_ node: TestNode, _ target: String, headers: String = "", body: String? = nil, receiveBuffer: Int32 = 0) throws
    {
        raw = try RawClient(port: node.port, receiveBuffer: receiveBuffer)
        let length = body.map { "Content-Length: \($0.utf8.count)\r\n" } ?? ""
        raw.send("\(body == nil ? "GET" : "POST") \(target) HTTP/1.0\r\n\(length)\(headers)\r\n\(body ?? "")")
        head = read(upTo: "\r\n\r\n")
    }

    var status: Int { Int(head.dropFirst(9).prefix(3)) ?? 0 }

    /// Empty at the end of the stream.
    func read(upTo end: String) -> String {
        while true {
            if let found = held.firstRange(of: end) {
                defer { held = String(held[found.upperBound...]) }
                return String(held[..<found.lowerBound])
            }
            let more = raw.read()
            if more.isEmpty { return "" }
            held += String(decoding: more, as: UTF8.self)
        }
    }

    /// Returns the name and data of the next event, with a space between them.
    func event() -> String {
        var parts: [Substring] = []
        for line in read(upTo: "\n\n").split(separator: "\n") {
            if line.hasPrefix("id: ") { lastID = String(line.dropFirst(4)) }
            if line.hasPrefix("event: ") { parts.append(line.dropFirst(7)) }
            if line.hasPrefix("data: ") { parts.append(line.dropFirst(6)) }
        }
        return parts.joined(separator: " ")
    }

    /// Returns the payload of the next publication, up to its first comma.
    func payload() -> String {
        var next = event()
        while next.hasPrefix("joined") { next = event() }
        return next.firstRange(of: #""data":"#).map { String(next[$0.upperBound...].prefix { $0 != "," }) } ?? next
    }
}
