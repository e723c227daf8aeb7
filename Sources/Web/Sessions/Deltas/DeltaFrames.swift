import ClientProtocol
import Rooms

/// The frames that replace a publication's ordinary one for subscriptions with deltas. Each is made when the first
/// connection needs it.
final class DeltaFrames {
    let key: DeltaKey
    private let room: ArraySlice<UInt8>
    private let isDeflated: Bool
    private let id: MessageID
    private var publication: Publication
    private var frames: [(form: UInt16, followsPrevious: Bool, bytes: [UInt8])] = []

    init(_ encoded: borrowing EncodedPublication, key: DeltaKey) {
        self.key = key
        room = encoded.message.room
        isDeflated = encoded.isDeflated
        id = encoded.message.id
        publication = encoded.message.publication
        // The body may be a small part of a large buffer, which a queue or the cache would keep alive.
        publication.body = encoded.message.publication.body.withUnsafeBytes { [UInt8]($0) }[...]
    }

    /// - Parameter followsPrevious: the client has the room's previous message.
    func bytes(as form: PublicationForm, followsPrevious: Bool, _ cache: DeltaCache) -> [UInt8] {
        if let known = frames.first(where: { $0.form == form.number && $0.followsPrevious == followsPrevious }) {
            return known.bytes
        }
        var frame: [UInt8]
        if let (source, deflater) = form.compression {
            frame = bytes(as: source, followsPrevious: followsPrevious, cache)
            if isDeflated, let deflated = deflater.deflate(frame) { frame = deflated }
        } else {
            var whole = OutgoingPublication(publication, isStored: key.isStored, id: id)
            cache.keep(whole, size: publication.body.count, as: key)
            let delta = followsPrevious ? cache.delta(to: key, as: form.format) : nil
            whole.addTags()
            let outgoing = whole.carrying(delta, as: form.format)
            frame = form.frame(expecting: outgoing.data.count + room.count + 128) {
                PushEncoder.appendPublication(channel: room, outgoing, as: form.format, to: &$0)
            }
        }
        frames.append((form.number, followsPrevious, frame))
        return frame
    }
}
