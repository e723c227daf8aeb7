import JSON
import Rooms

// A `ScalarMark` is a few bytes of whitespace. It says that a payload which is a JSON scalar, such as `123`, arrived in
// base64, so that `/ws` can present it as text. The mark is normally in the message's tags. In Redis, a message without
// tags of its own has it at the end of its payload instead, because other programs read the message there, and tags
// would change its format. These methods move the mark between the two places.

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
