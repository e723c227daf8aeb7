import JSON
import Rooms

// A `ScalarMark` is a few bytes of whitespace that flag a payload which arrived in base64 and is a JSON scalar, such as
// `123`. The publisher may have meant text, so `/ws` presents such a payload as text.
//
// The mark is normally in the message's tags. Other programs read the messages in Redis, however, and adding tags would
// change a message's format. In Redis, a message without tags of its own therefore carries the mark at the end of its
// payload. These methods move the mark between the two places.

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
