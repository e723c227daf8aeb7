import JSON

/// The members `data` and `b64data` of a publish that is being read.
struct PayloadFields {
    private var json: ArraySlice<UInt8>?
    /// Nil instead of empty.
    private var bytes: ArraySlice<UInt8>?

    /// Reads either member.
    @inline(__always) mutating func take(_ name: MemberName, _ reader: inout FieldReader) throws(JSONError) {
        guard case "data" = name else {
            let decoded = try reader.base64()
            bytes = decoded.isEmpty ? nil : decoded
            return
        }
        json = try reader.raw()
    }

    /// Nil if there is exactly one payload.
    @inline(__always) var problem: String? { json != nil && bytes == nil ? nil : problemWithoutPlainJSON }

    private var problemWithoutPlainJSON: String? {
        guard let json else { return bytes == nil ? "data is missing: the message, any JSON" : nil }
        // Some libraries always send `data`, and leave it empty if they send `b64data`.
        let isEmpty = ["null", "\"\"", "{}", "[]"].contains { json.elementsEqual($0.utf8) }
        return isEmpty ? nil : "data and b64data are both set: choose one"
    }

    /// Call it once all other members are read.
    @inline(__always) func assign(to request: inout PublishRequest, _ encodedJSON: Base64JSON) {
        request.isBinary = bytes != nil
        request.data = bytes ?? json ?? []
        if let bytes, bytes.withUnsafeBytes(PayloadForm.isJSON) { encodedJSON.apply(to: &request) }
    }
}
