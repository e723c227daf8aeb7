import EventLoops
import Primitives
import SystemOpenSSL
import WebSocket

/// A connection of an `HTTPClient`, with one request at a time. Confined to the client's loop.
final class HTTPConnection: ByteStreamHandler, @unchecked Sendable {
    private let client: HTTPClient
    private let stream: ByteStream
    private let tls: TLSSession?
    private var request: InFlightRequest?
    /// An earlier request was answered.
    private var isUsed = false

    // The part of the response received so far.
    private var input: [UInt8] = []
    private var parser = HTTPResponseParser()
    private var head: HTTPResponseHead?
    private var chunks: HTTPBodyReader?

    init(_ client: HTTPClient, _ stream: ByteStream, _ tls: TLSSession?) {
        self.client = client
        self.stream = stream
        self.tls = tls
    }

    func begin() {
        guard let tls else { return }
        do throws(OpenSSLError) { try tls.start() } catch { return fail("\(error)") }
        stream.send(tls.takeOutput())
    }

    func send(_ request: InFlightRequest) {
        self.request = request
        request.connection = self
        guard let tls else { return stream.send(request.bytes) }
        do throws(OpenSSLError) { try tls.send(request.bytes) } catch { return fail("\(error)") }
        let output = tls.takeOutput()
        if !output.isEmpty { stream.send(output) }
    }

    // MARK: Input

    func received(_ bytes: UnsafeMutableRawBufferPointer) -> Int {
        let bytes = UnsafeRawBufferPointer(bytes)
        if let tls {
            do throws(OpenSSLError) { try tls.receive(bytes, into: &input) } catch {
                fail("\(error)")
                return bytes.count
            }
            let output = tls.takeOutput()
            if !output.isEmpty { stream.send(output) }
        } else {
            input.append(contentsOf: bytes)
        }
        do throws(HTTPError) { try read(atEnd: false) } catch { fail(error.reason) }
        // Unsolicited data must not be mistaken for the response to the next request.
        if request == nil, !input.isEmpty { stream.close() }
        return bytes.count
    }

    /// - Parameter atEnd: the server sends nothing more, which may be the end of the body.
    private func read(atEnd: Bool) throws(HTTPError) {
        while request != nil, !input.isEmpty || head != nil {
            guard let head else {
                var parser = parser
                let result = input.withUnsafeBytes { raw -> Result<HTTPResponseHead?, HTTPError> in
                    do throws(HTTPError) { return .success(try parser.parse(raw)) } catch { return .failure(error) }
                }
                self.parser = parser
                guard let found = try result.get() else { return }
                input.removeFirst(found.byteCount)
                self.parser = HTTPResponseParser()
                // Informational responses (1xx) are followed by the final one.
                if found.status.rawValue >= 200 { begin(found) }
                continue
            }
            guard let body = try body(of: head, atEnd: atEnd) else { return }
            return finish(head, body)
        }
    }

    private func begin(_ head: HTTPResponseHead) {
        self.head = head
        let isChunked = head.fields.hasToken("chunked", in: "transfer-encoding")
        chunks = isChunked ? HTTPBodyReader(chunksUpTo: HTTPClient.bodyMax) : nil
    }

    /// Returns nil until the body is complete.
    private func body(of head: HTTPResponseHead, atEnd: Bool) throws(HTTPError) -> [UInt8]? {
        if head.status.rawValue == 204 || head.status.rawValue == 304 { return [] }
        if var reader = chunks {
            chunks = nil
            var consumed = 0
            let result = input.withUnsafeBytes { raw -> Result<[UInt8]?, HTTPError> in
                do throws(HTTPError) {
                    return .success(try reader.read(raw, consumed: &consumed))
                } catch {
                    return .failure(error)
                }
            }
            input.removeFirst(consumed)
            chunks = reader
            return try result.get()
        }
        guard max(head.contentLength ?? 0, input.count) <= HTTPClient.bodyMax else {
            throw .bodyTooLarge(limit: HTTPClient.bodyMax)
        }
        guard let length = head.contentLength else { return atEnd ? input : nil }
        guard input.count >= length else { return nil }
        let body = Array(input.prefix(length))
        input.removeFirst(length)
        return body
    }

    private func finish(_ head: HTTPResponseHead, _ body: [UInt8]) {
        let answered = request
        request = nil
        self.head = nil
        chunks = nil
        isUsed = true
        var response = HTTPClient.Response(status: head.status.rawValue, body: body, fields: head.fields)
        if [301, 302, 303, 307, 308].contains(response.status) { response.location = head.fields.text("location") }
        answered?.end(.success(response))
        // Extra bytes after the response make the connection unsafe to reuse.
        guard input.isEmpty, !head.fields.hasToken("close", in: "connection"), stream.isOpen else {
            return stream.close()
        }
        client.rest(self)
    }

    // MARK: End

    /// Called when its request has timed out.
    func abandon() {
        request = nil
        stream.close()
    }

    private func fail(_ reason: String) {
        let failed = request
        request = nil
        failed?.end(.failure(HTTPClient.Failure("\(client.name): \(reason)")))
        stream.close()
    }

    func writabilityChanged(_ isWritable: Bool) {}

    func closed(_ reason: StreamCloseReason) {
        try? read(atEnd: true)
        let unanswered = request
        request = nil
        let mayRepeat = client.repeats && isUsed && head == nil && input.isEmpty && unanswered?.isOver == false
        if !mayRepeat {
            unanswered?.end(.failure(HTTPClient.Failure("\(client.name) has closed the connection without an answer")))
        }
        client.ended(self, unanswered: mayRepeat ? unanswered : nil)
    }
}
