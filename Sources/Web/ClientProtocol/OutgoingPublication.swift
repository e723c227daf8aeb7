import JSON

/// A publication as clients get it.
package struct OutgoingPublication: Equatable, Sendable {
    package var data: ArraySlice<UInt8>
    package var form: PayloadForm
    /// The offset in the room's history, or 0 if the room keeps none.
    package var offset: UInt64
    /// Milliseconds since 1970. Omitted if 0.
    package var time: UInt64
    /// The message id, which is our extension of the protocol. Omitted if empty.
    package var id: ArraySlice<UInt8>
    /// A JSON object of strings. Omitted if empty.
    package var tags: ArraySlice<UInt8>
    /// The publisher, if clients may know it.
    package var info: ClientInfo?
    /// Our extension: the number of the delivery attempt, set only on redeliveries. Omitted if 0.
    package var attempt: UInt64 = 0
    /// The row of a keyed room that it sets or removes.
    package var key: [UInt8]?
    package var isRemoval: Bool
    /// `data` is a `FossilDelta` from the subscription's previous publication.
    package var isDelta = false
    package var change: OutgoingChange?
    /// An append may continue its bytes, which a reader of JSON cannot tell from `data`.
    package var repeatsBytes = false
    /// Its reader needs no copy of the bytes in the tag `vencejo.b64data`.
    package var omitsByteTag = false
    /// The size of the data that a dead letter had to leave out. Omitted if 0.
    var omittedBytes = 0
    /// It is for an SDK, which only shows some fields to the application.
    private(set) var isTagged = false

    package init(
        data: ArraySlice<UInt8>,
        form: PayloadForm = .json,
        offset: UInt64 = 0,
        time: UInt64 = 0,
        id: ArraySlice<UInt8> = [],
        tags: ArraySlice<UInt8> = [],
        info: ClientInfo? = nil,
        key: [UInt8]? = nil,
        isRemoval: Bool = false
    ) {
        self.data = data
        self.form = form
        self.offset = offset
        self.time = time
        self.id = id
        self.tags = tags
        self.info = info
        self.key = key
        self.isRemoval = isRemoval
    }

    /// The publication with its key, removal, attempt and change repeated as tags, which SDKs pass to the application.
    package var tagged: OutgoingPublication {
        guard key != nil || attempt > 0 || change != nil || repeatsBytes else { return self }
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
        var tagged = self
        tagged.tags = out[...]
        tagged.isTagged = true
        return tagged
    }

    /// The publication as a webhook's receiver gets it.
    ///
    /// - Parameter missed: how many preceding publications were lost before they could be sent.
    package func json(in room: ArraySlice<UInt8>, missed: UInt64) -> [UInt8] {
        var out: [UInt8] = []
        var fields = MessageWriter(.json, &out)
        fields.text("channel", 0, room, &out)
        write(&fields, &out)
        if missed > 0 { fields.number("missed", 0, missed, &out) }
        fields.end(&out)
        return out
    }
}
