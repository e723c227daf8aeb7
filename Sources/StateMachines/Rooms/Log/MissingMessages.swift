import Primitives

/// Finds the messages of a backup that are missing from a live room.
///
/// A message is present if the room has the original, with the same offset, time and content. Failing that, another
/// message with the same content counts, because that is what an earlier restore leaves behind. Each message in the
/// room matches at most one in the backup. An original that the room has changed or removed is present too.
package struct MissingMessages: Sendable {
    private struct Place: Hashable {
        var offset: UInt64
        var time: Timestamp
    }

    private struct Identity: Hashable {
        var offset: UInt64
        var time: Timestamp
        var content: SHA1

        var place: Place { Place(offset: offset, time: time) }

        init(_ publication: Publication) {
            offset = publication.offset
            time = publication.timestamp
            // Ignore the time to live, because a restored message only gets what was left of it.
            var message = try? MessageBody(decoding: publication.body)
            message?.timeToLive = 0
            content = SHA1(message?.encoded() ?? Array(publication.body))
        }
    }

    private var present: Set<Identity> = []
    private var presentBytes: UInt64 = 0
    private var changed: Set<Place> = []
    private var saved: [(identity: Identity, bytes: UInt64)] = []

    package init() {}

    /// Call this for each publication of the room's history and, if it is editable, of its folded history.
    package mutating func notePresent(_ publication: Publication) {
        if MessageBody.isChange(publication.body) {
            changed.insert(Place(offset: publication.offset, time: publication.timestamp))
        } else if present.insert(Identity(publication)).inserted {
            presentBytes += UInt64(publication.body.count)
        }
    }

    /// Call this for each message of the backup, in order.
    package mutating func noteSaved(_ publication: Publication) {
        saved.append((Identity(publication), UInt64(publication.body.count)))
    }

    /// Returns the offsets of the messages to restore, and how many are already present. If not all fit into its
    /// retention (0: no limit), the oldest are `excess`: they would push newer messages out.
    package func select(retentionCount: UInt64, retentionBytes: UInt64) -> (
        offsets: Set<UInt64>, present: Int, excess: Int
    ) {
        var copies: [SHA1: Int] = [:]
        let originals = changed.intersection(saved.map(\.identity.place))
        for other in present.subtracting(saved.map(\.identity)) where !originals.contains(other.place) {
            copies[other.content, default: 0] += 1
        }
        let missing = saved.filter { identity, _ in
            guard !present.contains(identity), !originals.contains(identity.place) else { return false }
            guard let count = copies[identity.content], count > 0 else { return true }
            copies[identity.content] = count - 1
            return false
        }
        var (count, bytes) = (UInt64(present.count), presentBytes)
        // Retention by size removes whole runs, so a backup may slightly exceed the limit. An empty room accepts all of
        // it.
        let byteLimit = retentionBytes == 0 || present.isEmpty ? .max : retentionBytes
        var offsets: Set<UInt64> = []
        for message in missing.reversed() {
            guard retentionCount == 0 || count < retentionCount, bytes < byteLimit else {
                break
            }
            (count, bytes) = (count + 1, bytes + message.bytes)
            offsets.insert(message.identity.offset)
        }
        return (offsets, saved.count - missing.count, missing.count - offsets.count)
    }
}
