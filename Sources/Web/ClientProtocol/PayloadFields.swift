import JSON

/// The members `data` and `b64data` of a publish that is being read.
struct PayloadFields {
    private var json: ArraySlice<UInt8>?
    private var bytes: ArraySlice<UInt8> = []

    /// Reads either member.
    mutating func take(_ name: MemberName, _ reader: inout FieldReader) throws(JSONError) {
        if case "data" = name { json = try reader.raw() } else { bytes = try reader.base64() }
    }

    /// Nil if there is exactly one payload.
    var problem: String? {
        guard let json else { return bytes.isEmpty ? "data is missing: the message, any JSON" : nil }
        // Some libraries always send `data`, and leave it empty if they send `b64data`.
        if bytes.isEmpty || ["null", "\"\"", "{}", "[]"].contains(where: { json.elementsEqual($0.utf8) }) {
            return nil
        }
        return "data and b64data are both set: choose one"
    }

    /// Call it once all other members are read.
    func assign(to request: inout PublishRequest, _ encodedJSON: Base64JSON) {
        request.data = bytes.isEmpty ? json ?? [] : bytes
        request.isBinary = !bytes.isEmpty
        if request.isBinary, bytes.withUnsafeBytes(PayloadForm.isJSON) { encodedJSON.apply(to: &request) }
    }
}
