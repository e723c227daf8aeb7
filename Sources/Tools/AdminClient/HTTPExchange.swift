import Channels
import ClusterConfiguration
import HTTP
import NIOCore
import NIOPosix
import Primitives
import SystemOpenSSL

/// A client's certificate and key for mTLS. Both paths are empty if it presents no certificate.
package struct TLSIdentity: Equatable, Sendable {
    private var certificate = ""
    private var key = ""
    /// A file of CAs. Empty: the system's.
    private var authorities = ""
    /// What the server's certificate must be for. Nil: the host that is dialled.
    var serverName: String?

    package init() {}

    package init(trusting authorities: String) { self.authorities = authorities }

    /// Returns nil if requests to the admin port at `host` can do without TLS, and need no certificate.
    init?(_ admin: ClusterConfiguration.Admin, _ host: String) {
        let needsTLS = admin.needsTLS && !ClusterConfiguration.Node.isLoopback(host)
        guard needsTLS || !admin.clientCertificate.isEmpty else { return nil }
        certificate = admin.clientCertificate
        key = admin.clientKey
    }

    fileprivate func context() throws -> TLSContext {
        try TLSContext(authorities: authorities, certificate: certificate, key: key)
    }
}

/// Sends a single HTTP/1.1 request on its own connection. This is enough for the admin port and the server API.
package enum HTTPExchange {
    package struct Response: Sendable {
        package var status: Int
        package var body: [UInt8]
        /// The node that has answered, according to the admin port's header.
        package var node: String?
        package var text: String { String(decoding: body, as: UTF8.self) }
    }

    package enum Failure: Error, CustomStringConvertible {
        case timeout
        /// The answer is not an HTTP response, or exceeds the size limit.
        case malformed

        package var description: String {
            switch self {
            case .timeout: AdminClient.silence
            case .malformed: "the answer is not HTTP"
            }
        }
    }

    /// Sends the request and reads the whole response. Throws NIO's connection errors or `Failure`.
    package static func send(
        _ method: String = "GET",
        host: String,
        port: Int,
        path: String,
        headers: [(name: String, value: String)] = [],
        body: [UInt8] = [],
        timeout: Interval = .seconds(3),
        identity: TLSIdentity? = nil
    ) async throws -> Response {
        let context = try identity?.context()
        let serverName = ClusterConfiguration.Node.isLoopback(host) ? nil : identity?.serverName ?? host
        var request = "\(method) \(path) HTTP/1.1\r\nHost: \(hostAndPort(host, port))\r\nConnection: close\r\n"
        for header in headers { request += "\(header.name): \(header.value)\r\n" }
        if !body.isEmpty || method == "POST" { request += "Content-Length: \(body.count)\r\n" }
        let bytes = Array((request + "\r\n").utf8) + body
        let group = MultiThreadedEventLoopGroup.singleton
        let loop = group.next()
        let resolved = try await ResolvedHost.lookUp(host, on: loop).get()
        let promise = loop.makePromise(of: Response.self)
        let limit = TimeAmount.nanoseconds(Int64(timeout.nanoseconds))
        let alarm = loop.scheduleTask(in: limit) { promise.fail(Failure.timeout) }
        let connection = ClientBootstrap(group: loop)
            .resolver(resolved)
            .connectTimeout(limit)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    if let context {
                        try channel.pipeline.syncOperations.addHandler(
                            TLSHandler(connecting: context, to: serverName)
                        )
                    }
                    try channel.pipeline.syncOperations.addHandler(ResponseCollector(promise))
                }
            }
            .connect(host: host, port: port)
        connection.whenSuccess { channel in
            promise.futureResult.whenComplete { _ in channel.close(promise: nil) }
            channel.writeAndFlush(ByteBuffer(bytes: bytes), promise: nil)
        }
        connection.whenFailure { promise.fail($0) }
        defer { alarm.cancel() }
        return try await withTaskCancellationHandler {
            try await promise.futureResult.get()
        } onCancel: {
            promise.fail(CancellationError())
        }
    }
}

/// Collects one response until it is complete or the server closes the connection.
final class ResponseCollector: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private static let limit = 64 << 20
    private let promise: EventLoopPromise<HTTPExchange.Response>
    /// `ByteWriter` appends at memcpy speed even though this module is compiled without optimization.
    private var received = ByteWriter()

    init(_ promise: EventLoopPromise<HTTPExchange.Response>) { self.promise = promise }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        unwrapInboundIn(data).withUnsafeReadableBytes { received.writeRaw($0) }
        if received.count > ResponseCollector.limit { return promise.fail(HTTPExchange.Failure.malformed) }
        if let response = ResponseCollector.parse(received.bytes, atEnd: false) { promise.succeed(response) }
    }

    func channelInactive(context: ChannelHandlerContext) {
        if let response = ResponseCollector.parse(received.bytes, atEnd: true) {
            promise.succeed(response)
        } else {
            promise.fail(HTTPExchange.Failure.malformed)
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        promise.fail(error)
        context.close(promise: nil)
    }

    /// Returns nil until the response is complete.
    static func parse(_ bytes: [UInt8], atEnd: Bool) -> HTTPExchange.Response? {
        var parser = HTTPResponseParser(headerLimit: .max, byteLimit: limit)
        guard let head = bytes.withUnsafeBytes({ try? parser.parse($0) }) else { return nil }
        let (status, node) = (Int(head.status.rawValue), head.fields.text("vencejo-node"))
        let body = bytes[head.byteCount...]
        if head.fields.text("transfer-encoding")?.lowercased() == "chunked" {
            // Nodes do not send chunks, but proxies and other programs do.
            var reader = HTTPBodyReader(chunksUpTo: limit)
            var consumed = 0
            let whole = body.withUnsafeBytes { try? reader.read($0, consumed: &consumed) }
            return whole.map { .init(status: status, body: $0, node: node) }
        }
        if let length = head.contentLength {
            return body.count >= length ? .init(status: status, body: Array(body.prefix(length)), node: node) : nil
        }
        return atEnd ? .init(status: status, body: Array(body), node: node) : nil
    }
}
