import JSON

/// The body of `POST /emulation`: commands of a client whose transport only carries the server's messages.
package struct EmulationRequest: Equatable, Sendable {
    /// These two are from the connect reply.
    package private(set) var node: ArraySlice<UInt8> = []
    package private(set) var session: ArraySlice<UInt8> = []
    /// What a WebSocket frame would hold.
    package private(set) var data: ArraySlice<UInt8> = []

    package init(_ body: ArraySlice<UInt8>, format: ClientFormat) throws(BodyRefusal) {
        if format == .json { try readJSON(body) } else { try readProtobuf(body) }
        guard (1...255).contains(node.count), !session.isEmpty else {
            throw BodyRefusal(isJSON: true, message: "node and session must be the strings from the connect reply")
        }
        guard !data.isEmpty else { throw BodyRefusal(isJSON: true, message: "data must be a string of commands") }
    }

    private mutating func readJSON(_ body: ArraySlice<UInt8>) throws(BodyRefusal) {
        let example: StaticString = #"{"node":"n1","session":"…","data":"{}"}"#
        try ServerAPI.readBody(body, ClientProtocolLimits(), example: example) { (name, reader) throws(JSONError) in
            switch name {
            case "node": node = try reader.text()
            case "session": session = try reader.text()
            case "data": data = try reader.text()
            default: try reader.skip()
            }
        }
    }

    private mutating func readProtobuf(_ body: ArraySlice<UInt8>) throws(BodyRefusal) {
        var reader = ProtobufReader(body)
        do throws(ClientFrameError) {
            while let field = try reader.next() {
                switch field.number {
                case 1: node = field.bytes ?? []
                case 2: session = field.bytes ?? []
                case 3: data = field.bytes ?? []
                default: break
                }
            }
        } catch {
            throw BodyRefusal(isJSON: false, message: "the body is not an EmulationRequest in Protobuf")
        }
    }
}
