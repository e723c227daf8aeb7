import JSON
import Rooms

// A publisher can send a payload in base64 that decodes to a JSON scalar, such as `123`. The publisher may have meant
// text, so `/ws` sends that payload as `{"type":"message","content":"123"}` instead of a bare `123`. A `ScalarMark`
// flags such a message.
//
// The mark is a few bytes of whitespace, which JSON parsers skip. It normally follows the opening brace of the JSON
// object that holds the message's tags. Other programs read the messages in Redis, however, and adding tags would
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
