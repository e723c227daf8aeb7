import Primitives

/// A publish from the client protocol or the server API. Missing members are empty or 0.
///
/// Most publishes have only a channel and a payload. The other members are in a box, so that a request is cheap to
/// pass on.
package struct PublishRequest: Equatable, Sendable {
    private struct Options: Equatable {
        var idempotencyKey: ArraySlice<UInt8> = []
        var producer: ProducerField?
        var timeToLive: UInt64 = 0
        var tags: ArraySlice<UInt8> = []
        var schedule: ScheduleFields?
        var key: [UInt8]?
        var expectedPosition: StreamPosition?
        var target: ChangeTarget?
        var unsupported: [StaticStringName] = []
        var extras = PublishExtras()
    }

    /// It is copied before it is changed, if it is shared.
    private final class Box: @unchecked Sendable {
        var options: Options

        init(_ options: Options) { self.options = options }
    }

    package var channel: ArraySlice<UInt8> = []
    /// The payload: JSON, or decoded bytes if `isBinary` is true.
    package var data: ArraySlice<UInt8> = []
    private var box: Box?
    /// The payload is not JSON.
    package var isBinary = false
    package var isRemoval = false

    init() {}

    /// A publish from a protocol that has no other fields. `data` is JSON.
    package init(channel: ArraySlice<UInt8>, json data: ArraySlice<UInt8>) {
        (self.channel, self.data) = (channel, data)
    }

    /// False means that all members below are missing.
    package var mayHaveOptions: Bool { box != nil }

    package var idempotencyKey: ArraySlice<UInt8> {
        @inline(__always) get { box?.options.idempotencyKey ?? [] }
        @inline(__always) set { if mayHaveOptions || !newValue.isEmpty { open().options.idempotencyKey = newValue } }
    }
    package var producer: ProducerField? {
        @inline(__always) get { box?.options.producer }
        @inline(__always) set { if mayHaveOptions || newValue != nil { open().options.producer = newValue } }
    }
    /// The milliseconds after which the message expires. 0 means never.
    package var timeToLive: UInt64 {
        @inline(__always) get { box?.options.timeToLive ?? 0 }
        @inline(__always) set { if mayHaveOptions || newValue > 0 { open().options.timeToLive = newValue } }
    }
    /// A JSON object of strings.
    package var tags: ArraySlice<UInt8> {
        @inline(__always) get { box?.options.tags ?? [] }
        @inline(__always) set { if mayHaveOptions || !newValue.isEmpty { open().options.tags = newValue } }
    }
    /// Nil: the message is published immediately. Only the server API has these members.
    package var schedule: ScheduleFields? {
        @inline(__always) get { box?.options.schedule }
        @inline(__always) set { if mayHaveOptions || newValue != nil { open().options.schedule = newValue } }
    }
    /// The row of a keyed room that is set or removed. Nil for an ordinary publish.
    package var key: [UInt8]? {
        @inline(__always) get { box?.options.key }
        @inline(__always) set { if mayHaveOptions || newValue != nil { open().options.key = newValue } }
    }
    /// Compare-and-set: where the row must have been set last. With offset 0, it must not exist.
    package var expectedPosition: StreamPosition? {
        @inline(__always) get { box?.options.expectedPosition }
        @inline(__always) set { if mayHaveOptions || newValue != nil { open().options.expectedPosition = newValue } }
    }
    /// Nil unless the request changes an earlier message.
    package var target: ChangeTarget? {
        @inline(__always) get { box?.options.target }
        @inline(__always) set { if mayHaveOptions || newValue != nil { open().options.target = newValue } }
    }
    /// Unsupported members that would change the meaning: other values of `type`, `delta`, `version`, `version_epoch`,
    /// and `skip_history` if true.
    package var unsupported: [StaticStringName] {
        @inline(__always) get { box?.options.unsupported ?? [] }
        @inline(__always) set { if mayHaveOptions || !newValue.isEmpty { open().options.unsupported = newValue } }
    }

    package var extras: PublishExtras {
        get { box?.options.extras ?? PublishExtras() }
        set { open().options.extras = newValue }
    }

    @inline(__always) package var hasExtras: Bool { box?.options.extras.isEmpty == false }

    private var options: Options { box?.options ?? Options() }

    @inline(never) private mutating func open() -> Box {
        if isKnownUniquelyReferenced(&box), let box { return box }
        let own = Box(options)
        box = own
        return own
    }

    package static func == (a: PublishRequest, b: PublishRequest) -> Bool {
        (a.channel, a.data, a.isBinary, a.isRemoval, a.options) == (
            b.channel, b.data, b.isBinary, b.isRemoval, b.options
        )
    }
}

/// What only the server API, `vencejo.publish` or the publish hook can add to a new message.
package struct PublishExtras: Equatable, Sendable {
    /// The user in whose name a backend publishes, and that user's info as JSON.
    package var user: ArraySlice<UInt8> = []
    package var info: ArraySlice<UInt8> = []
    /// The id of a connection that does not get the message.
    package var excludedClient: ArraySlice<UInt8> = []
    package var skipsHistory = false
    /// 0 for none.
    package var version: UInt64 = 0
    package var versionEpoch: ArraySlice<UInt8> = []

    package init() {}

    var isEmpty: Bool { user.isEmpty && excludedClient.isEmpty && !skipsHistory && version == 0 }
}

/// `"producer": {"id": "…", "epoch": n, "seq": n}`: identifies a producer's publishes, to keep their order and to
/// detect duplicates.
package struct ProducerField: Equatable, Sendable {
    package var id: ArraySlice<UInt8>
    package var epoch: UInt64
    package var sequence: UInt64
}
