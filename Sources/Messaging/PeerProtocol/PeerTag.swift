/// Limits for the parts of a message, in addition to the frame's size. Senders split larger messages.
package enum PeerLimits {
    /// Maximum number of elements in any list: publications, entries, commands, results, cursors, ownerships.
    package static let elements = 1 << 18
    /// Maximum bytes of a room's name.
    package static let roomName = 65_535
    /// Maximum bytes of a consumer's name.
    package static let consumer = 65_535
}

/// The first byte of a frame's content. Numbers are never reused.
enum PeerTag: UInt8 {
    case raft = 1
    case publish = 2
    case published = 3
    case publishRefused = 4
    case announce = 5
    case fetch = 6
    case fetched = 7
    case uninterested = 8
    case publications = 9
    case acknowledge = 10
    /// The same with `CursorDetails`. Since feature level 4.
    case detailedAcknowledge = 85
    case owners = 11
    case keepalive = 12
    case snapshotChunk = 13
    case snapshotProgress = 14
    case snapshotRequest = 15
    case keyResults = 16
    case keyRead = 17
    case keyReadReply = 18
    case keyServed = 19
    case subscribers = 20
    case patterns = 21
    case noted = 22
    case announceCounted = 23
    case received = 24
    case channelQuery = 25
    case channelReply = 26
    case retireRequest = 27
    case retire = 28
    case controlRequest = 29
    case controlReply = 30
    case standing = 31
    case loads = 32
    case adminRequest = 40
    case adminReply = 41
    case quotaUsage = 100
    case emulation = 110
    case overloaded = 120
    case pulse = 42
    case trackKeys = 43
    case keysChanged = 44
    case copies = 50
    case replaying = 80
    case quiesce = 81
    case wake = 82
    case digestRequest = 51
    case digest = 52
    case outvoted = 53
    case settings = 54
    case patternChanges = 60
    case presence = 70
    case signal = 130
    case recordsQuery = 131
    case recordsReply = 132
    case offer = 140
    case inquiry = 141
    case wanted = 142
    case prefixChanges = 143
    case marked = 144
    case prefixesMissed = 145
    case keyShortcuts = 146

    /// Whether the decoded message keeps slices of the frame's bytes.
    var keepsSlices: Bool {
        switch self {
        case .publish, .announce, .fetch, .fetched, .uninterested, .publications, .acknowledge, .detailedAcknowledge,
            .snapshotChunk,
            .keyRead,
            .subscribers, .announceCounted, .offer, .inquiry, .channelQuery, .channelReply:
            true
        case .raft, .published, .publishRefused, .owners, .keepalive, .snapshotProgress, .snapshotRequest,
            .keyResults, .keyReadReply, .keyServed, .patterns, .noted, .received, .retireRequest, .retire,
            .controlRequest, .controlReply, .standing, .loads, .adminRequest, .adminReply, .pulse, .trackKeys,
            .keysChanged, .copies, .replaying, .digestRequest, .digest, .outvoted, .settings, .patternChanges,
            .presence, .quotaUsage, .emulation, .overloaded, .quiesce, .wake, .signal, .recordsQuery, .recordsReply,
            .wanted, .prefixChanges, .marked, .prefixesMissed, .keyShortcuts:
            false
        }
    }
}
