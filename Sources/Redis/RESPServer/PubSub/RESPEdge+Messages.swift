import FanOut
import Hubs
import Keys
import Primitives
import RESP
import Rooms

/// The patterns that connections of a shard are subscribed to.
struct PatternIndex {
    struct Row {
        var glob: Glob
        /// Sessions, in the order of their subscriptions.
        var subscribers: [UInt32]
    }

    private(set) var rows: [Row] = []
    private var index: [Glob: Int] = [:]

    mutating func add(_ glob: Glob, _ slot: UInt32) {
        if let row = index[glob] {
            rows[row].subscribers.append(slot)
        } else {
            index[glob] = rows.count
            rows.append(Row(glob: glob, subscribers: [slot]))
        }
    }

    mutating func remove(_ glob: Glob, _ slot: UInt32) {
        guard let row = index[glob] else { return }
        rows[row].subscribers.removeAll { $0 == slot }
        guard rows[row].subscribers.isEmpty else { return }
        index[glob] = nil
        rows.swapAt(row, rows.count - 1)
        rows.removeLast()
        if row < rows.count { index[rows[row].glob] = row }
    }
}

/// Distinguishes the rooms of shard channels from those of ordinary channels.
package enum ChannelName {
    package static let shardPrefix = KeyPublication.shardPrefix

    package static func isReserved(_ name: some Collection<UInt8>) -> Bool { name.starts(with: shardPrefix) }
}

/// How a connection gets its messages. Connections with the same style share the bytes.
struct PushStyle: OptionSet, Hashable {
    let rawValue: UInt16

    static let resp3 = PushStyle(rawValue: 1)
    /// Each payload follows its offset and a space.
    static let offsets = PushStyle(rawValue: 2)
}

extension RESPConnection {
    var pushStyle: PushStyle {
        (version >= 3 ? PushStyle.resp3 : []).union(client.has(.showsOffsets) ? .offsets : [])
    }
}

/// A message for subscribers, in one style.
struct PushFrame: SharedFrame {
    let bytes: [UInt8]
}

/// A message for the subscribers of a channel or a pattern.
struct PushMessage {
    private enum Form {
        case message(kind: StaticString, name: ArraySlice<UInt8>)
        case pattern([UInt8], name: ArraySlice<UInt8>)
    }

    private let form: Form
    private let payload: ArraySlice<UInt8>
    /// 0 unless the room is stored.
    private let offset: UInt64

    init(channel: RESPEdge.Channel, payload: ArraySlice<UInt8>, offset: UInt64 = 0) {
        form = .message(kind: channel.kind == .channel ? "message" : "smessage", name: channel.name[...])
        self.payload = payload
        self.offset = offset
    }

    init(pattern: [UInt8], name: ArraySlice<UInt8>, payload: ArraySlice<UInt8>, offset: UInt64 = 0) {
        form = .pattern(pattern, name: name)
        self.payload = payload
        self.offset = offset
    }

    /// Nil unless it is the event of a key.
    var eventKey: ArraySlice<UInt8>? {
        switch form {
        case .message(_, let name), .pattern(_, let name): KeyNotification.key(on: name, payload)
        }
    }

    func bytes(as style: PushStyle) -> [UInt8] {
        var writer = RESPWriter(version: style.contains(.resp3) ? 3 : 2)
        writer.buffer.reserve(payload.count + 32)
        switch form {
        case .message(let kind, let name):
            writer.push(3)
            writer.bulk(kind.description)
            writer.bulk(name)
        case .pattern(let pattern, let name):
            writer.push(4)
            writer.bulk("pmessage")
            writer.bulk(pattern)
            writer.bulk(name)
        }
        writer.bulk(style.contains(.offsets) ? ArraySlice("\(offset) ".utf8) + payload : payload)
        return writer.bytes
    }
}

extension RESPEdge {
    /// Stores the name of a room that a connection has joined, by the number that the broker gave it.
    ///
    /// - Parameter isJoined: false if a web client has joined it. An outdated name is then only removed.
    func note(_ room: HubRoomID, _ name: RoomName, isJoined: Bool) {
        guard isJoined || Int(room) < channels.count else { return }
        while channels.count <= Int(room) { channels.append(nil) }
        if let known = channels[Int(room)], known.room == name { return }
        channels[Int(room)] = isJoined ? channel(name) : nil
    }

    func room(_ kind: RESPNode.ChannelKind, _ name: [UInt8]) -> RoomName {
        kind == .channel ? settings.channelNames.room(of: name) : RoomName(ChannelName.shardPrefix + name)
    }

    /// Lends the name of a channel's room, which is usually the channel's own.
    @inline(__always)
    func withRoom<R>(
        _ kind: RESPNode.ChannelKind,
        _ name: UnsafeRawBufferPointer,
        _ body: (UnsafeRawBufferPointer) -> R
    ) -> R {
        if kind == .channel, settings.channelNames.areSame { return body(name) }
        return room(kind, [UInt8](name)).bytes.withUnsafeBytes(body)
    }

    func channel(_ room: RoomName) -> Channel {
        if ChannelName.isReserved(room.bytes) {
            let name = Array(room.bytes.dropFirst(ChannelName.shardPrefix.count))
            return Channel(room: room.compacted(), name: name, kind: .shard)
        }
        return Channel(room: room.compacted(), name: Array(settings.channelNames.channel(of: room)), kind: .channel)
    }

    private func channel(of room: HubRoomID) -> Channel {
        if Int(room) < channels.count, let known = channels[Int(room)] { return known }
        return channel(broker.roomName(of: room))
    }

    private func payload(of publication: Publication) -> ArraySlice<UInt8>? {
        guard !publication.isWithheld(at: wall), let message = try? MessageBody(decoding: publication.body) else {
            return nil
        }
        return message.change == nil ? message.payload : message.notice(at: publication.offset)
    }

    func broadcast(_ room: HubRoomID, _ publication: Publication) {
        let subscribers = broker.liveSubscribers(of: room)
        tracer?.deliver(
            publication,
            in: broker.roomName(of: room),
            to: subscribers.compactMap { delivery.isOpen($0) ? session(at: $0) : nil }
        )
        guard subscribers.contains(where: { delivery.isOpen($0) }), let payload = payload(of: publication) else {
            return
        }
        let message = PushMessage(channel: channel(of: room), payload: payload, offset: publication.offset)
        spread(message, to: subscribers)
    }

    /// Adds a message to the list of each of these sessions that belongs to the RESP server.
    private func spread(_ message: PushMessage, to subscribers: [UInt32]) {
        var subscribers = subscribers
        if let slot = message.eventKey.map({ HashSlot.slot(of: Array($0)) }) {
            subscribers.removeAll { session(at: $0)?.listenerRole.showsEvents(ofSlot: slot) == false }
        }
        let served = delivery.spread(to: subscribers) { PushFrame(bytes: message.bytes(as: PushStyle(rawValue: $0))) }
        metrics.deliveries &+= UInt64(served + delivery.congested.count)
        if !delivery.congested.isEmpty { hold(message) }
    }

    /// Passes a message to the connections that are holding messages back until a reply is complete.
    private func hold(_ message: PushMessage) {
        var encoded: [PushStyle: [UInt8]] = [:]
        for slot in delivery.congested {
            guard let connection = session(at: slot) else { continue }
            let bytes = encoded[connection.pushStyle] ?? message.bytes(as: connection.pushStyle)
            encoded[connection.pushStyle] = bytes
            connection.hold(bytes)
        }
    }

    /// Delivers a message to one connection.
    func deliver(_ publication: Publication, _ room: HubRoomID, to connection: RESPConnection) {
        tracer?.deliver(publication, in: broker.roomName(of: room), to: [connection])
        guard let payload = payload(of: publication) else { return }
        let message = PushMessage(channel: channel(of: room), payload: payload, offset: publication.offset)
        spread(message, to: [connection.session.slot])
    }

    /// Delivers a message to the subscribers of all matching patterns, once for each pattern.
    func deliverPattern(_ room: RoomName, _ publication: Publication) {
        guard !patterns.rows.isEmpty, !ChannelName.isReserved(room.bytes), let payload = payload(of: publication)
        else { return }
        let channel = settings.channelNames.channel(of: room)
        for row in patterns.rows where row.glob.matches(channel) {
            let message = PushMessage(
                pattern: row.glob.pattern,
                name: channel,
                payload: payload,
                offset: publication.offset
            )
            tracer?.deliver(publication, in: room, to: row.subscribers.compactMap(session(at:)))
            spread(message, to: row.subscribers)
        }
    }
}
