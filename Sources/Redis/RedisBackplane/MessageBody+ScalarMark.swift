import JSON
import Rooms

// Other programs read what nodes write to Redis, so a message must not get tags there just to carry a `ScalarMark`.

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
