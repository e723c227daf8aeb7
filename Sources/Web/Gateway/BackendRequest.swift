import Access
import ClientProtocol
import HTTPClient
import JSON
import Primitives
import Tokens

/// The body of a request to a backend's hook, with the members that Centrifugo's proxies send.
struct BackendRequest {
    private var members = Array(#"{"client":"#.utf8)

    /// - Parameters:
    ///   - data: what the client has sent for the application.
    ///   - isBinary: it is sent in base64 even if it is JSON.
    init(client: [UInt8], transport: String, _ format: ClientFormat, data: ArraySlice<UInt8>, isBinary: Bool) {
        let isBinary = isBinary || !data.isEmpty && !data.withUnsafeBytes(PayloadForm.isJSON)
        JSONWriter.append(text: client[...], to: &members)
        members += #","transport":"\#(transport)","protocol":"\#(format == .json ? "json" : "protobuf")""#.utf8
        members += #","encoding":"\#(isBinary ? "binary" : "json")""#.utf8
        if isBinary { add("b64data", Base64.standard.encode(Array(data))[...]) } else { add("data", json: data) }
    }

    var body: [UInt8] { members + [UInt8(ascii: "}")] }

    mutating func add(_ name: String, _ text: ArraySlice<UInt8>, evenIfEmpty: Bool = false) {
        guard evenIfEmpty || !text.isEmpty else { return }
        members += #","\#(name)":"#.utf8
        JSONWriter.append(text: text, to: &members)
    }

    mutating func add(_ name: String, json: ArraySlice<UInt8>) {
        guard !json.isEmpty else { return }
        members += #","\#(name)":"#.utf8
        JSONWriter.append(value: json, to: &members)
    }

    /// Omits an empty list.
    mutating func add(_ name: String, _ texts: [ArraySlice<UInt8>]) {
        guard !texts.isEmpty else { return }
        for (index, text) in texts.enumerated() {
            members += (index == 0 ? #","\#(name)":["# : ",").utf8
            JSONWriter.append(text: text, to: &members)
        }
        members.append(UInt8(ascii: "]"))
    }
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
