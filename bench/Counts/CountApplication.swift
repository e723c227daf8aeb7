import Glibc
import HTTP

/// An application's HTTP server on loopback, for hooks and webhooks. It has no thread, so that a row decides when the
/// node gets its responses.
final class CountApplication {
    struct Request {
        let body: [UInt8]
        fileprivate let connection: BlockingSocket

        /// Responds in a way that both a hook and a webhook take as agreement.
        func accept() throws {
            let result: String = #"{"result": {}}"#
            let head: String = "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: \(result.count)"
            guard connection.send(Array("\(head)\r\n\r\n\(result)".utf8)) else {
                throw BenchError("the node has not waited for the application's response")
            }
        }

        func count(of mark: StaticString) -> Int {
            body.withUnsafeBytes { bytes in
                let next = { (start: Int) in Scan.position(of: mark, in: bytes, from: start) }
                guard let first = next(0) else { return 0 }
                return sequence(first: first) { next($0 + mark.utf8CodeUnitCount) }.count { _ in true }
            }
        }
    }

    let url: String
    private let listener: BlockingSocket
    private var connections: [BlockingSocket] = []

    init() throws {
        let port: UInt16 = try freePorts(count: 1)[0]
        url = "http://\(loopbackHost):\(port)/vencejo"
        listener = try BlockingSocket(listeningOn: port)
    }

    /// Waits for a whole request on any connection.
    func nextRequest() throws -> Request {
        while true {
            for connection in connections {
                if let request = try Self.takeRequest(from: connection) { return request }
            }
            try receive()
        }
    }

    private static func takeRequest(from connection: BlockingSocket) throws -> Request? {
        var parser = HTTPRequestParser()
        guard let head = try connection.input.withUnsafeBytes({ try parser.parse($0) }) else { return nil }
        let end: Int = head.byteCount + (head.contentLength ?? 0)
        guard connection.input.count >= end else { return nil }
        defer { connection.input.removeFirst(end) }
        return Request(body: Array(connection.input[head.byteCount..<end]), connection: connection)
    }

    private func receive() throws {
        var waits: [pollfd] = (connections + [listener]).map {
            pollfd(fd: $0.descriptor, events: Int16(POLLIN), revents: 0)
        }
        guard poll(&waits, nfds_t(waits.count), Int32(CountClient.timeoutMilliseconds)) > 0 else {
            throw BenchError("the node has not called the application")
        }
        connections = zip(connections, waits).filter { $1.revents == 0 || $0.receive() > 0 }.map(\.0)
        if waits.last?.revents != 0 { connections.append(try listener.accept()) }
    }
}
