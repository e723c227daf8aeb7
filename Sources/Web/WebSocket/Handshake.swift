import HTTP
import Primitives

/// The contents of a valid upgrade request (RFC 6455, 4.2.1).
package struct UpgradeRequest: Equatable, Sendable {
    /// Sec-WebSocket-Key as it was sent: 24 characters of base64.
    package let key: [UInt8]
    /// The offered subprotocols in the client's order of preference. The answer names one of them, or none.
    package let subprotocols: [String]
    /// The origin of the web page. Nil for clients other than browsers.
    package let origin: String?
    /// Nil if the client does not support compression, or only in ways that this server does not.
    package let deflate: PermessageDeflate?
}

/// Why an upgrade request was refused. The HTTP request itself is valid, so the connection could continue.
package enum HandshakeRefusal: Error, Equatable {
    case methodNotAllowed
    case notHTTP11
    /// `Upgrade: websocket` or `Connection: upgrade` is missing, for example because the URL was opened in a browser.
    case upgradeRequired
    case unsupportedVersion
    case invalidKey
    case invalidSubprotocols
    case invalidOrigin
    case unexpectedBody

    package var status: HTTPStatus {
        switch self {
        case .methodNotAllowed: .methodNotAllowed
        case .upgradeRequired, .unsupportedVersion: .upgradeRequired
        default: .badRequest
        }
    }

    package var reason: String {
        switch self {
        case .methodNotAllowed: "a WebSocket handshake is a GET"
        case .notHTTP11: "a WebSocket handshake needs HTTP/1.1; a proxy may be speaking HTTP/1.0 to this node"
        case .upgradeRequired:
            "this endpoint speaks WebSocket; a proxy in between must pass on the headers Upgrade and Connection"
        case .unsupportedVersion: "WebSocket version 13 only"
        case .invalidKey: "invalid Sec-WebSocket-Key"
        case .invalidSubprotocols: "invalid Sec-WebSocket-Protocol"
        case .invalidOrigin: "invalid Origin"
        case .unexpectedBody: "a WebSocket handshake has no body"
        }
    }

    /// Headers that tell the client how to correct its request. A 426 has to name the protocol to upgrade to (RFC 9110,
    /// 15.5.22) and the supported versions (RFC 6455, 4.4).
    package var headers: [(name: String, value: String)] {
        switch self {
        case .methodNotAllowed: [("Allow", "GET")]
        case .unsupportedVersion, .upgradeRequired:
            [("Upgrade", "websocket"), ("Connection", "Upgrade"), ("Sec-WebSocket-Version", "13")]
        default: []
        }
    }
}

/// The opening handshake. The caller provides SHA-1.
package enum Handshake {
    /// The maximum number of subprotocols that a client may offer.
    package static let subprotocolLimit = 16

    /// Checks an upgrade request. The caller checks the path and whether the origin is allowed.
    package static func evaluate(_ head: HTTPRequestHead) throws(HandshakeRefusal) -> UpgradeRequest {
        // A HEAD request gets the same answer as a GET without an upgrade.
        guard head.method != .head else { throw .upgradeRequired }
        guard head.method == .get else { throw .methodNotAllowed }
        guard head.minorVersion == 1 else { throw .notHTTP11 }
        guard !head.hasBody else { throw .unexpectedBody }
        let fields = head.fields
        guard fields.hasToken("websocket", in: "upgrade"), fields.hasToken("upgrade", in: "connection") else {
            throw .upgradeRequired
        }
        guard let version = fields.only("sec-websocket-version"), Octet.equals(version, "13") else {
            throw .unsupportedVersion
        }
        guard let key = fields.only("sec-websocket-key"), isKey(key) else { throw .invalidKey }
        let origins = fields.count(of: "origin")
        let origin = origins == 1 ? fields.text("origin") : nil
        guard origins == 0 || origin != nil else { throw .invalidOrigin }
        return UpgradeRequest(
            key: Array(key),
            subprotocols: try subprotocols(fields),
            origin: origin,
            deflate: PermessageDeflate.accept(oneOf: fields.list("sec-websocket-extensions"))
        )
    }

    /// Returns true for 16 bytes in canonical base64: 21 digits, one whose last four bits are zero, and the padding.
    private static func isKey(_ text: ArraySlice<UInt8>) -> Bool {
        text.withUnsafeBufferPointer { key in
            key.count == 24 && key[..<21].allSatisfy(Octet.isBase64Digit) && "AQgw".utf8.contains(key[21])
                && key[22] == UInt8(ascii: "=") && key[23] == UInt8(ascii: "=")
        }
    }

    private static func subprotocols(_ fields: HTTPFields) throws(HandshakeRefusal) -> [String] {
        var offered: [String] = []
        for member in fields.list("sec-websocket-protocol") {
            guard offered.count < subprotocolLimit, member.allSatisfy(Octet.isToken) else { throw .invalidSubprotocols }
            let name = String(decoding: member, as: UTF8.self)
            guard !offered.contains(name) else { throw .invalidSubprotocols }
            offered.append(name)
        }
        return offered
    }

    /// Returns the Sec-WebSocket-Accept value for `key` (RFC 6455, 4.2.2): the SHA-1 of key and GUID, in base64.
    package static func acceptValue(forKey key: [UInt8], sha1: ([UInt8]) -> [UInt8]) -> String {
        String(decoding: Base64.standard.encode(sha1(key + guid)), as: UTF8.self)
    }

    private static let guid = Array("258EAFA5-E914-47DA-95CA-C5AB0DC85B11".utf8)
    private static let lineEnd = [Octet.carriageReturn, Octet.lineFeed]
    /// The start of every 101 response, up to the accept value.
    private static let acceptHead: [UInt8] = {
        var head: [UInt8] = []
        let headers = [("Upgrade", "websocket"), ("Connection", "Upgrade")]
        HTTPResponse.appendHead(.switchingProtocols, headers: headers, to: &head)
        return head + "Sec-WebSocket-Accept: ".utf8
    }()

    /// Appends the 101 response. `subprotocol` must be one of `request.subprotocols`, or nil.
    package static func appendAccept(
        _ request: UpgradeRequest,
        subprotocol: String? = nil,
        headers: [(name: String, value: String)] = [],
        sha1: ([UInt8]) -> [UInt8],
        to out: inout [UInt8]
    ) {
        precondition(
            subprotocol.map(request.subprotocols.contains) ?? true,
            "an unoffered subprotocol cannot be chosen"
        )
        out.reserveCapacity(out.count + 256)
        out += acceptHead
        Base64.standard.append(sha1(request.key + guid)[...], to: &out)
        out += lineEnd
        if let subprotocol { HTTPResponse.appendHeader("Sec-WebSocket-Protocol", subprotocol, to: &out) }
        for header in headers { HTTPResponse.appendHeader(header.name, header.value, to: &out) }
        out += lineEnd
    }
}
