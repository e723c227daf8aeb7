/// Collects a response, within limits, from the header lines and body parts that libcurl delivers.
struct ResponseBuffer {
    /// Current versions of libcurl have a lower limit of their own.
    private static let headMax = 1 << 20

    private let bodyMax: Int
    private var headSize = 0
    /// By lower-case name. The last one counts.
    private(set) var headers: [String: String] = [:]
    private(set) var body: [UInt8] = []
    private(set) var isTruncated = false

    init(bodyMax: Int) { self.bodyMax = bodyMax }

    /// Returns false if the head is too large.
    mutating func add(line: UnsafeRawBufferPointer) -> Bool {
        headSize += line.count
        if line.starts(with: "HTTP/".utf8) {
            // Any earlier headers belonged to an informational response.
            headers = [:]
        } else if let colon = line.firstIndex(of: UInt8(ascii: ":")) {
            var value = line[(colon + 1)...].drop { $0 <= 0x20 }
            while let last = value.last, last <= 0x20 { value = value.dropLast() }
            let name = String(decoding: line[..<colon], as: UTF8.self)
            headers[name.lowercased()] = String(decoding: value, as: UTF8.self)
        }
        return headSize <= ResponseBuffer.headMax
    }

    /// Returns false if the body is too large.
    mutating func add(part: UnsafeRawBufferPointer) -> Bool {
        isTruncated = part.count > bodyMax - body.count
        // Unoptimized builds would copy a slice of raw memory byte by byte.
        let kept = UnsafeRawBufferPointer(rebasing: part.prefix(bodyMax - body.count))
        body.append(contentsOf: kept.assumingMemoryBound(to: UInt8.self))
        return !isTruncated
    }
}
