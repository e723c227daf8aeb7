import EventLoops
import NIOCore
import Primitives
import Sessions

/// Reads the PROXY protocol header at the start of a connection, then hands the stream to the client's handler.
/// Confined to its shard's loop.
final class ProxyHeaderReader: ByteStreamHandler {
    private static let refusal = {
        let text = "gateway.proxy_protocol is set: the proxy has to begin with the PROXY protocol\n"
        return Array(
            ("HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Type: text/plain\r\n"
                + "Content-Length: \(text.utf8.count)\r\n\r\n\(text)").utf8
        )
    }()

    private let stream: ByteStream
    private let next: any ByteStreamHandler
    private let onRefusal: () -> Void

    init(_ stream: ByteStream, before next: any ByteStreamHandler, onRefusal: @escaping () -> Void) {
        self.onRefusal = onRefusal
        self.stream = stream
        self.next = next
    }

    func received(_ bytes: UnsafeMutableRawBufferPointer) -> Int {
        let header: ProxyHeader
        do {
            guard let found = try ProxyHeader.parse(UnsafeRawBufferPointer(bytes)) else { return 0 }
            header = found
            // Without its address, the client would be mistaken for the proxy.
            stream.proxiedAddress = try found.client.map { try SocketAddress(ipAddress: $0.address, port: $0.port) }
        } catch {
            onRefusal()
            stream.write(ProxyHeaderReader.refusal)
            stream.finish(linger: .seconds(1))
            return bytes.count
        }
        stream.handler = next
        guard bytes.count > header.length else { return bytes.count }
        return header.length + next.received(UnsafeMutableRawBufferPointer(rebasing: bytes[header.length...]))
    }

    func writabilityChanged(_ isWritable: Bool) { next.writabilityChanged(isWritable) }
    func closed(_ reason: StreamCloseReason) { next.closed(reason) }
}
