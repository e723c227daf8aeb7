import JSON
import Primitives

extension OutgoingPublication {
    /// The payload as a subscription with deltas keeps it. JSON clients parse it, so for them text becomes a JSON
    /// string, and other bytes a string in base64.
    package func document(as format: ClientFormat) -> ArraySlice<UInt8> {
        guard format == .json else { return data }
        let isText = form != .binary && data.withUnsafeBytes(UTF8Text.isValid)
        if isText, form == .json { return data }
        let text: ArraySlice<UInt8> = isText ? data : Base64.standard.encode(Array(data))[...]
        var quoted: [UInt8] = []
        JSONWriter.append(text: text, to: &quoted)
        return quoted[...]
    }

    /// The publication for a subscription with deltas. In JSON, its data is a string even if it is the whole document.
    package func carrying(_ delta: [UInt8]?, as format: ClientFormat) -> OutgoingPublication {
        var result = self
        result.data = delta?[...] ?? document(as: format)
        result.form = .text
        result.isDelta = delta != nil
        return result
    }
}
