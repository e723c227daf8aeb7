import JSON
import Rooms

// Moves a `ScalarMark` between a message's tags and the end of its payload. In Redis, a message without tags of its own
// has the mark in its payload, because other programs read the message there, and tags would change its format.

extension MessageBody {
    mutating func moveMarkToPayload() {
        guard isJSON, tags.elementsEqual(ScalarMark.emptyTags), ScalarMark.isScalar(payload) else { return }
        tags = []
        payload.append(contentsOf: ScalarMark.whitespace)
    }

    mutating func moveMarkToTags() {
        let mark = ScalarMark.whitespace
        guard isJSON, tags.isEmpty, payload.suffix(mark.count).elementsEqual(mark), ScalarMark.isScalar(payload) else {
            return
        }
        tags = ScalarMark.emptyTags[...]
        payload = payload.dropLast(mark.count)
    }
}
