import JSON
import Primitives

/// A publication as clients get it.
///
/// Its parts are ranges of one buffer, usually the stored body, so that making and copying it is cheap. None of its
/// storage is private, which would keep other modules from inlining that.
package struct OutgoingPublication: Sendable {
    package struct Parts: Sendable {
        let data: ByteRange
        let tags: ByteRange
        let key: ByteRange?
        /// See `ClientInfo`.
        package var sender: (user: ByteRange, client: ByteRange, connectionInfo: ByteRange, channelInfo: ByteRange)?

        @inline(__always) package init(data: ByteRange, tags: ByteRange, key: ByteRange?) {
            (self.data, self.tags, self.key) = (data, tags, key)
        }
    }

    /// Few publications are changes.
    package final class BoxedChange: Sendable {
        let value: OutgoingChange

        package init(_ value: OutgoingChange) { self.value = value }
    }

    var bytes: ArraySlice<UInt8>
    var parts: Parts
    var boxedChange: BoxedChange?
    /// The offset in the room's history, or 0 if the room keeps none.
    package var offset: UInt64
    /// Milliseconds since 1970. Omitted if 0.
    package var time: UInt64
    /// Our extension: the number of the delivery attempt, set only on redeliveries. Omitted if 0.
    package var attempt: UInt64 = 0
    /// The size of the data that a dead letter had to leave out. Omitted if 0.
    var omittedBytes = 0
    /// Our extension.
    package var id: MessageID?
    package var form: PayloadForm
    package var isRemoval: Bool
    /// `data` is a `FossilDelta` from the subscription's previous publication.
    package var isDelta = false
    /// An append may continue its bytes, which a reader of JSON cannot tell from `data`.
    package var repeatsBytes = false
    /// Its reader needs no copy of the bytes in the tag `vencejo.b64data`.
    package var omitsByteTag = false
    /// It is for an SDK, which only shows some fields to the application.
    var isTagged = false

    @inline(__always) package init(
        _ bytes: ArraySlice<UInt8>,
        _ parts: Parts,
        form: PayloadForm,
        offset: UInt64,
        time: UInt64,
        id: MessageID?,
        isRemoval: Bool,
        change: BoxedChange?
    ) {
        (self.bytes, self.parts, self.form, self.offset) = (bytes, parts, form, offset)
        (self.time, self.id, self.isRemoval, boxedChange) = (time, id, isRemoval, change)
    }

    package init(
        data: ArraySlice<UInt8>,
        form: PayloadForm = .json,
        offset: UInt64 = 0,
        time: UInt64 = 0,
        id: MessageID? = nil,
        tags: ArraySlice<UInt8> = [],
        info: ClientInfo? = nil,
        key: [UInt8]? = nil,
        isRemoval: Bool = false
    ) {
        let (bytes, parts) = OutgoingPublication.join(data: data, tags: tags, key: key, info: info)
        self.init(bytes, parts, form: form, offset: offset, time: time, id: id, isRemoval: isRemoval, change: nil)
    }

    private static func join(
        data: ArraySlice<UInt8>,
        tags: ArraySlice<UInt8>,
        key: [UInt8]?,
        info: ClientInfo?
    ) -> (ArraySlice<UInt8>, Parts) {
        var out = ByteWriter()
        func add(_ part: ArraySlice<UInt8>) -> ByteRange {
            out.writeRaw(part)
            return ByteRange(at: out.count - part.count, count: part.count)
        }
        let sender = info.map { (add($0.user), add($0.client), add($0.connectionInfo), add($0.channelInfo)) }
        let (tags, key) = (add(tags), key.map { add($0[...]) })
        var parts = Parts(data: add(data), tags: tags, key: key)
        parts.sender = sender
        return (out.take()[...], parts)
    }

    // MARK: Parts

    package var data: ArraySlice<UInt8> {
        @inline(__always) get { bytes[parts.data] }
        set { (bytes, parts) = OutgoingPublication.join(data: newValue, tags: tags, key: key, info: info) }
    }

    /// A JSON object of strings. Omitted if empty.
    package var tags: ArraySlice<UInt8> {
        get { bytes[parts.tags] }
        set { (bytes, parts) = OutgoingPublication.join(data: data, tags: newValue, key: key, info: info) }
    }
    /// The row of a keyed room that it sets or removes.
    package var key: [UInt8]? { parts.key.map { Array(bytes[$0]) } }

    /// The publisher, if clients may know it.
    package var info: ClientInfo? {
        guard let (user, client, connection, channel) = parts.sender else { return nil }
        return ClientInfo(
            user: bytes[user],
            client: bytes[client],
            connectionInfo: bytes[connection],
            channelInfo: bytes[channel]
        )
    }

    package var change: OutgoingChange? {
        get { boxedChange?.value }
        set { boxedChange = newValue.map { BoxedChange($0) } }
    }

    @inline(__always) var isChange: Bool { boxedChange !== nil }

    // MARK: Tags

    /// Repeats the key, removal, attempt and change as tags, which SDKs pass to the application.
    ///
    /// - Parameter withAttempt: false for consumers that read the `attempt` field. They get a redelivery with the same
    ///   tags as the first delivery.
    @inline(__always) package mutating func addTags(withAttempt: Bool = true) {
        let attempt = withAttempt ? attempt : 0
        if parts.key != nil || attempt > 0 || isChange || repeatsBytes { addTags(attempt: attempt) }
    }

    @inline(never) mutating func addTags(attempt: UInt64) {
        // A publisher must not be able to fake a change to somebody else's row, or a backend's approval.
        tags = MessageTags.setting(in: tags) { set in
            set("vencejo.key", parts.key.map { bytes[$0] })
            set("vencejo.removed", isRemoval ? ArraySlice("true".utf8) : nil)
            set("vencejo.attempt", attempt > 0 ? ArraySlice(String(attempt).utf8) : nil)
            change?.forEachTag(set)
        }
        isTagged = true
    }

    /// The publication as a webhook's receiver gets it.
    ///
    /// - Parameter missed: how many preceding publications were lost before they could be sent.
    package func json(in room: ArraySlice<UInt8>, missed: UInt64) -> [UInt8] {
        MessageWriter.encode(.json) { fields, out in
            fields.text("channel", 0, room, &out)
            write(&fields, &out)
            if missed > 0 { fields.number("missed", 0, missed, &out) }
        }
    }
}

extension OutgoingPublication: Equatable {
    /// Compares the parts, wherever they are.
    package static func == (a: OutgoingPublication, b: OutgoingPublication) -> Bool {
        (a.data, a.tags, a.key, a.info, a.change, a.id) == (b.data, b.tags, b.key, b.info, b.change, b.id)
            && (a.offset, a.time, a.attempt, a.omittedBytes) == (b.offset, b.time, b.attempt, b.omittedBytes)
            && (a.form, a.isRemoval, a.isDelta) == (b.form, b.isRemoval, b.isDelta)
            && (a.repeatsBytes, a.omitsByteTag, a.isTagged) == (b.repeatsBytes, b.omitsByteTag, b.isTagged)
    }
}
