import JSON

/// The members `data` and `b64data` of a publish that is being read.
struct PayloadFields {
    /// Each is empty if it is missing.
    private var json: ArraySlice<UInt8> = []
    private var bytes: ArraySlice<UInt8> = []

    /// Reads either member.
    @inline(__always) mutating func take(_ name: MemberName, _ reader: inout FieldReader) throws(JSONError) {
        if case "data" = name { json = try reader.raw() } else { bytes = try reader.base64() }
    }

    /// Nil if there is exactly one payload.
    @inline(__always) var problem: String? { !json.isEmpty && bytes.isEmpty ? nil : problemWithoutPlainJSON }

    private var problemWithoutPlainJSON: String? {
        guard !json.isEmpty else { return bytes.isEmpty ? "data is missing: the message, any JSON" : nil }
        // Some libraries always send `data`, and leave it empty if they send `b64data`.
        let isEmpty = ["null", "\"\"", "{}", "[]"].contains { json.elementsEqual($0.utf8) }
        return isEmpty ? nil : "data and b64data are both set: choose one"
    }

    /// Call it once all other members are read. The request must have no payload yet.
    @inline(__always) func assign(to request: inout PublishRequest, _ encodedJSON: Base64JSON) {
        guard bytes.isEmpty else { return assignBytes(to: &request, encodedJSON) }
        request.data = json
    }

    private func assignBytes(to request: inout PublishRequest, _ encodedJSON: Base64JSON) {
        (request.data, request.isBinary) = (bytes, true)
        if request.data.withUnsafeBytes(PayloadForm.isJSON) { encodedJSON.apply(to: &request) }
    }
}
