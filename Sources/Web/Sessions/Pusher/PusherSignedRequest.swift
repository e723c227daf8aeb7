import ClientProtocol
import HTTP
import Primitives

/// The query of a request to Pusher's HTTP API, once its signature is verified. The signature covers the method, the
/// path and the query, which includes a digest of the body.
struct PusherSignedRequest {
    private typealias Parameter = (name: ArraySlice<UInt8>, value: ArraySlice<UInt8>)

    private static let skewSeconds: UInt64 = 600

    private let app: PusherApp
    private let parameters: [Parameter]

    /// - Parameter prefix: the app's `pathPrefix`, if the request's path has it.
    init(_ head: HTTPRequestHead, to app: PusherApp, under prefix: String = "", at now: Timestamp) throws(PusherError) {
        self.app = app
        parameters = try PusherSignedRequest.parameters(in: head.rawQuery ?? [])
        guard self["auth_key"] == Array(app.settings.key.utf8) else {
            throw PusherError("auth_key is missing, or is not the key of this app")
        }
        let seconds = now / 1000
        guard let signedAt = self["auth_timestamp"].flatMap({ UInt64(String(decoding: $0, as: UTF8.self)) }),
            max(signedAt, seconds) - min(signedAt, seconds) <= PusherSignedRequest.skewSeconds
        else {
            throw PusherError("auth_timestamp must be within \(PusherSignedRequest.skewSeconds) seconds of \(seconds)")
        }
        let (method, signature) = (head.method == .post ? "POST" : "GET", self["auth_signature"] ?? [])
        func isSigned(_ path: ArraySlice<UInt8>) -> Bool {
            app.signer.isSignature(signature, of: message(method, path))
        }
        // Libraries disagree on whether the path is signed before or after percent-encoding, and with its prefix.
        let paths = [head.rawPath.dropFirst(prefix.utf8.count), head.rawPath]
        for path in paths {
            let decoded = try PusherSignedRequest.decoded(path, plusIsSpace: false)
            if isSigned(path) || isSigned(decoded) { return }
        }
        throw PusherError.invalidSignature(of: message(method, paths[0]))
    }

    subscript(name: String) -> [UInt8]? { parameters.first { Octet.equals($0.name, name) }.map { Array($0.value) } }

    func verify(body: [UInt8]) throws(PusherError) {
        if body.isEmpty, self["body_md5"] == nil { return }
        guard let digest = app.signer.md5(of: body) else { throw PusherError("this node's OpenSSL forbids MD5") }
        guard self["body_md5"] == digest else { throw PusherError("body_md5 must be the MD5 hex digest of the body") }
    }

    private func message(_ method: String, _ path: ArraySlice<UInt8>) -> [UInt8] {
        var out = ByteWriter()
        out.writeRaw(ArraySlice(method.utf8))
        out.write(UInt8(ascii: "\n"))
        out.writeRaw(path)
        var separator = UInt8(ascii: "\n")
        for parameter in parameters where !Octet.equals(parameter.name, "auth_signature") {
            out.write(exchange(&separator, with: UInt8(ascii: "&")))
            out.writeRaw(parameter.name)
            out.write(UInt8(ascii: "="))
            out.writeRaw(parameter.value)
        }
        return out.take()
    }

    /// Sorted by name.
    private static func parameters(in query: ArraySlice<UInt8>) throws(PusherError) -> [Parameter] {
        var parameters: [Parameter] = []
        parameters.reserveCapacity(8)
        for (name, value) in QueryParameters(query) { parameters.append((try decoded(name), try decoded(value))) }
        parameters.sort { $0.name.lexicographicallyPrecedes($1.name) }
        return parameters
    }

    static func decoded(_ text: ArraySlice<UInt8>, plusIsSpace: Bool = true) throws(PusherError) -> ArraySlice<UInt8> {
        guard let bytes = try? PercentDecoding.decode(text, plusIsSpace: plusIsSpace) else {
            throw PusherError("the URL has malformed percent-encoding")
        }
        return bytes
    }
}
