import Primitives

/// Writes HTTP/1.1 responses.
package enum HTTPResponse {
    /// Appends a complete response. See `ByteWriter.writeEndOfResponse`.
    package static func append(
        _ status: HTTPStatus,
        headers: [(name: String, value: String)] = [],
        body: ArraySlice<UInt8> = [],
        keepAlive: Bool,
        omitsBody: Bool = false,
        to out: inout [UInt8]
    ) {
        out.write { out in
            out.writeStatusLine(status)
            out.writeFields(headers)
            body.withUnsafeBytes {
                out.writeEndOfResponse(status, body: $0, keepAlive: keepAlive, omitsBody: omitsBody)
            }
        }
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
        out.write { out in
            out.writeStatusLine(status)
            out.writeFields(headers)
        }
    }

    /// Appends one header line.
    package static func appendHeader(_ name: String, _ value: String, to out: inout [UInt8]) {
        out.write { $0.writeFields([(name, value)]) }
    }
}

/// The parts of an HTTP/1.1 message.
extension ByteWriter {
    @inline(never)
    package mutating func writeStatusLine(_ status: HTTPStatus) {
        writeLiteral("HTTP/1.1 ")
        if let text = status.text { writeLiteral(text) } else { writeText("\(status.rawValue) \(status.phrase)") }
        writeLiteral("\r\n")
    }

    /// Control characters in a value become spaces, so that no value can add a field.
    @inline(__always)
    package mutating func writeField(_ name: StaticString, _ value: String) {
        writeLiteral(name)
        writeFieldValue(value)
    }

    /// See `writeField`.
    @inline(never)
    package mutating func writeFields(_ fields: [(name: String, value: String)]) {
        for field in fields {
            writeText(field.name)
            writeFieldValue(field.value)
        }
    }

    @inline(never)
    private mutating func writeFieldValue(_ value: String) {
        writeLiteral(": ")
        value.withRun { value in
            var start = 0
            while true {
                let end = value.searchForControl(from: start)
                writeRaw(value.part(start, end).buffer)
                guard end < value.count else { break }
                writeLiteral(" ")
                start = end &+ 1
            }
        }
        writeLiteral("\r\n")
    }

    /// Writes a `Content-Length` if the status allows a body, `Connection: close` unless `keepAlive` is true, the empty
    /// line and the body. With `omitsBody`, which is for HEAD requests, the response has the length of the body, but
    /// not the body itself.
    @inline(never)
    package mutating func writeEndOfResponse(
        _ status: HTTPStatus,
        body: UnsafeRawBufferPointer,
        keepAlive: Bool,
        omitsBody: Bool
    ) {
        if status.rawValue >= 200 && status != .noContent && status != .notModified {
            writeLiteral("Content-Length: ")
            writeDecimal(UInt64(body.count))
            writeLiteral("\r\n")
        }
        if !keepAlive { writeLiteral("Connection: close\r\n") }
        writeLiteral("\r\n")
        if !omitsBody { writeRaw(body) }
    }
}
