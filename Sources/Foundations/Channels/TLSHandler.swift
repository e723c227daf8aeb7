import NIOCore
import Primitives
import SystemOpenSSL

/// TLS for an NIO channel. It must be the first handler.
///
/// A server also accepts plaintext clients, at least local ones. It tells them apart by the first byte, which is 22 for
/// TLS and never for an HTTP request.
package final class TLSHandler: ChannelDuplexHandler {
    package typealias InboundIn = ByteBuffer
    package typealias InboundOut = ByteBuffer
    package typealias OutboundIn = ByteBuffer
    package typealias OutboundOut = ByteBuffer

    private enum Security {
        /// A server has received nothing yet.
        case unknown(TLSContext)
        case plain
        case encrypted(TLSSession)
    }

    private static let handshake: UInt8 = 22
    private var security: Security
    /// The error for remote clients that do not use TLS. Nil if TLS is optional for them.
    private let refusal: String?

    /// For a server.
    package init(accepting context: TLSContext, refusal: String?) {
        security = .unknown(context)
        self.refusal = refusal
    }

    /// For a client of `host`, the name or address that the server's certificate must be for. Nil: the certificate may
    /// have any name, as that of a server on this machine.
    package init(connecting context: TLSContext, to host: String?) throws(OpenSSLError) {
        if let host {
            security = .encrypted(try TLSSession(connecting: context, to: host))
        } else {
            security = .encrypted(try TLSSession(connecting: context))
        }
        refusal = nil
    }

    /// The peer's identity, if it presented a certificate.
    package var peer: CertificateHolder? {
        guard case .encrypted(let session) = security else { return nil }
        return session.peer
    }

    // MARK: Input

    package func channelActive(context: ChannelHandlerContext) {
        if case .encrypted(let session) = security {
            do throws(OpenSSLError) { try session.start() } catch { return fail(error, context) }
            send(session, context)
        }
        context.fireChannelActive()
    }

    package func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let bytes = unwrapInboundIn(data)
        if case .unknown(let server) = security {
            do throws(OpenSSLError) {
                let isHandshake = bytes.readableBytesView.first == TLSHandler.handshake
                security = isHandshake ? .encrypted(try TLSSession(accepting: server)) : .plain
            } catch {
                return fail(error, context)
            }
            if case .plain = security, let refusal, !TLSHandler.isLocal(context.remoteAddress) {
                context.writeAndFlush(wrapOutboundOut(ByteBuffer(string: refusal)), promise: nil)
                return context.close(promise: nil)
            }
        }
        guard case .encrypted(let session) = security else { return context.fireChannelRead(data) }
        var plain: [UInt8] = []
        let failure = bytes.withUnsafeReadableBytes { raw -> OpenSSLError? in
            do throws(OpenSSLError) { try session.receive(raw, into: &plain) } catch { return error }
            return nil
        }
        // If the handshake has failed, the peer is told why.
        send(session, context)
        if let failure { return fail(failure, context) }
        if !plain.isEmpty { context.fireChannelRead(wrapInboundOut(ByteBuffer(bytes: plain))) }
    }

    private static func isLocal(_ address: SocketAddress?) -> Bool {
        guard let text = address?.ipAddress else { return true }
        return IPAddress(text)?.isLoopback == true
    }

    private func fail(_ error: OpenSSLError, _ context: ChannelHandlerContext) {
        context.fireErrorCaught(error)
        context.close(promise: nil)
    }

    // MARK: Output

    package func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        guard case .encrypted(let session) = security else { return context.write(data, promise: promise) }
        do throws(OpenSSLError) {
            try session.send(Array(unwrapOutboundIn(data).readableBytesView))
        } catch {
            promise?.fail(error)
            return fail(error, context)
        }
        // The session buffers output until the handshake is done.
        context.write(wrapOutboundOut(ByteBuffer(bytes: session.takeOutput())), promise: promise)
    }

    package func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {
        if case .encrypted(let session) = security, mode != .input {
            session.end()
            send(session, context)
        }
        context.close(mode: mode, promise: promise)
    }

    private func send(_ session: TLSSession, _ context: ChannelHandlerContext) {
        let output = session.takeOutput()
        if !output.isEmpty { context.writeAndFlush(wrapOutboundOut(ByteBuffer(bytes: output)), promise: nil) }
    }
}
