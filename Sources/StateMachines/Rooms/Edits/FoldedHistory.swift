import Primitives

/// The messages of a room in a backup, each with its changes applied. A restore gives messages new offsets, so the
/// changes themselves would name the wrong ones.
package struct FoldedHistory: Sendable {
    private let folded: [Publication]
    /// Also has the messages that the state does not keep folded, because they are older or were dropped for space.
    private var replayed = FoldedRoom(after: 0)

    /// - Parameter folded: what the state has of the room, in the order of offsets.
    package init(folded: [Publication]) { self.folded = folded }

    /// Call this for each retained publication of the room, in order.
    package mutating func add(_ publication: Publication) { replayed.add(publication) }

    /// Ordinary messages in the order of their offsets, without the removed ones.
    package var messages: [Publication] {
        let known = Set(folded.map(\.offset))
        let others = replayed.read(.offsets, from: 0, limit: .max, maxBytes: .max, horizon: 0).publications
        var result: [Publication] = []
        for var publication in folded + others.filter({ !known.contains($0.offset) }) {
            if var message = try? MessageBody(decoding: publication.body), let change = message.change {
                guard change.kind != .remove else { continue }
                message.change = nil
                publication.body = message.encoded()[...]
            }
            result.append(publication)
        }
        return result.sorted { $0.offset < $1.offset }
    }
}
