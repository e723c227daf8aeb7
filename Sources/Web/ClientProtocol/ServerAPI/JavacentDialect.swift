import JSON
import Primitives

/// Adapts the server API to javacent, the Java library for Centrifugo. It fails on any member of a response that it
/// does not know, so it gets only Centrifugo's members. It also sends Latin-1.
package struct JavacentDialect {
    private indirect enum Shape: Sendable {
        case any
        /// An object with only these members, or an array of such objects.
        case object([String: Shape])
        /// An object whose names are data.
        case map(Shape)

        static func only(_ names: String..., and nested: [String: Shape] = [:]) -> Shape {
            .object(names.reduce(into: nested) { $0[$1] = .any })
        }
    }

    private static let error = Shape.only("code", "message")
    private static let position = Shape.only("offset", "epoch")
    private static let client = Shape.only("user", "client", "conn_info", "chan_info")
    private static let publication = Shape.only("data", "offset", "tags", and: ["info": client])

    /// For each method, a field that the library always sends, even as null, and the result that it can read.
    private static let methods: [String: (field: String?, result: Shape)] = [
        "publish": ("skip_history", position),
        "broadcast": ("skip_history", .object(["responses": .object(["result": position, "error": error])])),
        "history": ("reverse", .only("epoch", "offset", and: ["publications": publication])),
        "history_remove": (nil, .only()),
        // Without its cursor, a first page would pass for the whole list.
        "presence": (nil, .only("cursor", and: ["presence": .map(client)])),
        "presence_stats": (nil, .any),
        "subscribe": ("session", .only()),
        "unsubscribe": ("session", .only()),
        "disconnect": ("session", .only()),
        "refresh": ("session", .only()),
        "connections": ("expression", .object(["connections": .map(.only("user", "transport", "protocol", "state"))])),
        "channels": ("pattern", .only("channels")),
        "info": (nil, .only("nodes")),
    ]

    private let response: Shape
    /// The request's body in UTF-8.
    package let body: [UInt8]

    /// The library does not name itself, but posts JSON as plain text through Apache HttpClient 5.
    package static func matches(userAgent: ArraySlice<UInt8>?, contentType: ArraySlice<UInt8>?) -> Bool {
        userAgent?.starts(with: "Apache-HttpClient/5".utf8) == true
            && contentType?.starts(with: "text/plain".utf8) == true
    }

    /// For a request whose headers match. Returns nil if the body shows that another program has sent it.
    package init?(_ method: ServerMethod, body: [UInt8]) {
        var field: String? = "cancel_push"
        if method == .batch {
            var reply = Self.methods.mapValues(\.result)
            reply["error"] = Self.error
            response = .object(["replies": .object(reply), "error": Self.error])
        } else {
            guard let known = Self.methods[method.rawValue] else { return nil }
            field = known.field
            response = .object(["result": known.result, "error": Self.error])
        }
        if let field, !body.contains(Array("\"\(field)\":".utf8)) { return nil }
        self.body = body.withUnsafeBytes(UTF8Text.isValid) ? body : body.flatMap { Unicode.Scalar($0).utf8 }
    }

    /// Returns the body of a response without the members that the library does not know.
    package func trim(_ json: [UInt8]) -> [UInt8] {
        json.withUnsafeBytes { raw in
            var scanner = JSONScanner(raw, depthLimit: .max)
            var out: [UInt8] = []
            return (try? Self.copy(response, from: &scanner, to: &out)) == nil ? json : out
        }
    }

    private static func copy(_ shape: Shape, from scanner: inout JSONScanner, to out: inout [UInt8]) throws(JSONError) {
        switch shape {
        case .any:
            let value = try scanner.value()
            out += scanner.base[value.range]
        case .object where try scanner.peek() == UInt8(ascii: "["):
            try scanner.enterArray()
            out.append(UInt8(ascii: "["))
            while try scanner.nextElement() {
                if out.last != UInt8(ascii: "[") { out.append(UInt8(ascii: ",")) }
                try copy(shape, from: &scanner, to: &out)
            }
            out.append(UInt8(ascii: "]"))
        case .object(let members):
            try copyObject(from: &scanner, to: &out) { members[String(decoding: $0, as: UTF8.self)] }
        case .map(let element): try copyObject(from: &scanner, to: &out) { _ in element }
        }
    }

    private static func copyObject(from scanner: inout JSONScanner, to out: inout [UInt8], shapeOf: ([UInt8]) -> Shape?)
        throws(JSONError)
    {
        try scanner.enterObject()
        var object = JSONObjectWriter(&out)
        while let token = try scanner.nextMember() {
            let name = scanner.text(token)
            if let shape = shapeOf(name) {
                object.name(text: name[...], &out)
                try copy(shape, from: &scanner, to: &out)
            } else {
                _ = try scanner.value()
            }
        }
        object.end(&out)
    }
}
