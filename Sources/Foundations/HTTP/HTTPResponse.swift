/// Writes HTTP/1.1 responses.
package enum HTTPResponse {
    /// Appends a complete response. It has a `Content-Length` if its status allows a body, and `Connection: close`
    /// unless `keepAlive` is true. Control characters in header values become spaces, so that no value can add a
    /// header. With `omitsBody`, which is for HEAD requests, the response has the length of the body, but not the body
    /// itself.
    package static func append(
        _ status: HTTPStatus,
        headers: [(name: String, value: String)] = [],
        body: ArraySlice<UInt8> = [],
        keepAlive: Bool,
        omitsBody: Bool = false,
        to out: inout [UInt8]
    ) {
        out.reserveCapacity(out.count + 256 + (omitsBody ? 0 : body.count))
        appendHead(status, headers: headers, to: &out)
        if status.rawValue >= 200 && status != .noContent && status != .notModified {
            appendHeader("Content-Length", String(body.count), to: &out)
        }
        if !keepAlive { appendHeader("Connection", "close", to: &out) }
        out.append(contentsOf: "\r\n".utf8)
        if !omitsBody { out.append(contentsOf: body) }
    }

    /// Appends the plain-text response to a request that was refused. The connection is closed afterwards.
    package static func append(_ error: HTTPError, to out: inout [UInt8]) {
        append(
            error.status,
            headers: [("Content-Type", "text/plain")],
            body: Array("\(error.reason)\n".utf8)[...],
            keepAlive: false,
            to: &out
        )
    }

    /// Appends the status line and `headers`, without the empty line.
    package static func appendHead(
        _ status: HTTPStatus,
        headers: [(name: String, value: String)] = [],
        to out: inout [UInt8]
    ) {
        out.append(contentsOf: "HTTP/1.1 ".utf8)
        out.append(contentsOf: String(status.rawValue).utf8)
        out.append(0x20)
        out.append(contentsOf: status.phrase.utf8)
        out.append(contentsOf: "\r\n".utf8)
        for header in headers { appendHeader(header.name, header.value, to: &out) }
    }

    /// Appends one header line.
    package static func appendHeader(_ name: String, _ value: String, to out: inout [UInt8]) {
        out.append(contentsOf: name.utf8)
        out.append(contentsOf: ": ".utf8)
        let start = out.count
        out.append(contentsOf: value.utf8)
        for index in start..<out.count where out[index] < 0x20 || out[index] == 0x7F { out[index] = 0x20 }
        out.append(contentsOf: "\r\n".utf8)
    }
}
