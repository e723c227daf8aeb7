import Access
import ClientProtocol
import HTTPClient
import JSON
import Primitives
import Tokens

/// The body of a request to a backend's hook, with the members that Centrifugo's proxies send.
struct BackendRequest {
    private var bytes: [UInt8] = []
    private var object: JSONObjectWriter

    /// - Parameters:
    ///   - data: what the client has sent for the application.
    ///   - isBinary: it is sent in base64 even if it is JSON.
    init(client: [UInt8], transport: String, _ format: ClientFormat, data: ArraySlice<UInt8>, isBinary: Bool) {
        let isBinary = isBinary || !data.isEmpty && !data.withUnsafeBytes(PayloadForm.isJSON)
        bytes.reserveCapacity(256 + data.count)
        object = JSONObjectWriter(&bytes)
        object.text("client", client[...], &bytes)
        object.text("transport", transport, &bytes)
        object.text("protocol", format == .json ? "json" : "protobuf", &bytes)
        object.text("encoding", isBinary ? "binary" : "json", &bytes)
        if isBinary { add("b64data", Base64.standard.encode(Array(data))[...]) } else { add("data", json: data) }
    }

    consuming func body() -> [UInt8] {
        object.end(&bytes)
        return bytes
    }

    mutating func add(_ name: String, _ text: ArraySlice<UInt8>, evenIfEmpty: Bool = false) {
        guard evenIfEmpty || !text.isEmpty else { return }
        add(name: name)
        JSONWriter.append(text: text, to: &bytes)
    }

    mutating func add(_ name: String, json: ArraySlice<UInt8>) {
        guard !json.isEmpty else { return }
        add(name: name)
        JSONWriter.append(value: json, to: &bytes)
    }

    /// Omits an empty list.
    mutating func add(_ name: String, _ texts: [ArraySlice<UInt8>]) {
        guard !texts.isEmpty else { return }
        add(name: name)
        for (index, text) in texts.enumerated() {
            bytes.append(UInt8(ascii: index == 0 ? "[" : ","))
            JSONWriter.append(text: text, to: &bytes)
        }
        bytes.append(UInt8(ascii: "]"))
    }

    private mutating func add(name: String) { object.name(text: ArraySlice(name.utf8), &bytes) }
}

extension BackendAnswer {
    /// Returns the body of a response with status 200.
    static func body(
        of result: Result<HTTPClient.Response, HTTPClient.Failure>,
        at hook: Hook
    ) throws(ConnectRefusal) -> [UInt8] {
        switch result {
        case .success(let response) where response.status == 200: return response.body
        case .success(let response): throw unusable(hook, "has answered \(response.status)", excerpt(of: response))
        case .failure(let failure): throw unusable(hook, "does not answer", failure.description)
        }
    }

    /// Returns details of the response beyond its status, shortened to fit a log line.
    private static func excerpt(of response: HTTPClient.Response) -> String {
        if let location = response.location { return "a redirect to \(location.prefix(200)), which is not followed" }
        let text = String(decoding: response.body.prefix(200), as: UTF8.self)
        return text.split { $0.isWhitespace || $0.isNewline }.joined(separator: " ")
    }
}
