import JSON
import Primitives

/// A publication as clients get it.
package struct OutgoingPublication: Equatable, Sendable {
    package var data: ArraySlice<UInt8>
    package var form: PayloadForm
    /// The offset in the room's history, or 0 if the room keeps none.
    package var offset: UInt64
    /// Milliseconds since 1970. Omitted if 0.
    package var time: UInt64
    /// Our extension.
    package var id: MessageID?
    private(set) var header: PublicationHeader
    /// Our extension: the number of the delivery attempt, set only on redeliveries. Omitted if 0.
    package var attempt: UInt64 = 0
    /// The row of a keyed room that it sets or removes.
    package var key: [UInt8]?
    package var isRemoval = false
    /// `data` is a `FossilDelta` from the subscription's previous publication.
    package var isDelta = false
    @Sparse package var change: OutgoingChange?
    /// An append may continue its bytes, which a reader of JSON cannot tell from `data`.
    package var repeatsBytes = false
    /// Its reader needs no copy of the bytes in the tag `vencejo.b64data`.
    package var omitsByteTag = false
    /// The size of the data that a dead letter had to leave out. Omitted if 0.
    var omittedBytes = 0
    /// It is for an SDK, which only shows some fields to the application.
    private(set) var isTagged = false

    @inline(__always) package init(
        data: ArraySlice<UInt8>,
        form: PayloadForm,
        offset: UInt64,
        time: UInt64,
        id: MessageID?,
        header: PublicationHeader
    ) {
        (self.data, self.form, self.offset, self.time, self.id, self.header) = (data, form, offset, time, id, header)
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
        let header = PublicationHeader(tags: tags, info: info)
        self.init(data: data, form: form, offset: offset, time: time, id: id, header: header)
        (self.key, self.isRemoval) = (key, isRemoval)
    }

    /// A JSON object of strings. Omitted if empty.
    @inline(__always) package var tags: ArraySlice<UInt8> { header.tags }
    /// The publisher, if clients may know it.
    @inline(__always) package var info: ClientInfo? { header.info }
    @inline(__always) var isChange: Bool { $change != nil }

    /// Repeats the key, removal, attempt and change as tags, which SDKs pass to the application.
    ///
    /// - Parameter withAttempt: false for consumers that read the `attempt` field. They get a redelivery with the same
    ///   tags as the first delivery.
    @inline(__always) package mutating func addTags(withAttempt: Bool = true) {
        let attempt = withAttempt ? attempt : 0
        if key != nil || attempt > 0 || isChange || repeatsBytes { addTags(attempt: attempt) }
    }

    @inline(never) private mutating func addTags(attempt: UInt64) {
        let own: KeyValuePairs<String, [UInt8]?> = [
            "vencejo.key": key,
            "vencejo.removed": isRemoval ? Array("true".utf8) : nil,
            "vencejo.attempt": attempt > 0 ? Array(String(attempt).utf8) : nil,
        ]
        var members = tags.isEmpty ? [] : MessageWriter.members(of: tags)
        for (name, value) in own.map({ (key: Array($0.key.utf8), value: $0.value) }) + (change?.tags ?? []) {
            // A publisher must not be able to fake a change to somebody else's row, or a backend's approval.
            members.removeAll { $0.key == name }
            if let value { members.append((name, value)) }
        }
        var out: [UInt8] = []
        var object = JSONObjectWriter(&out)
        for (name, value) in members {
            object.name(text: name[...], &out)
            JSONWriter.append(text: value[...], to: &out)
        }
        object.end(&out)
        header = PublicationHeader(tags: out[...], info: info)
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
