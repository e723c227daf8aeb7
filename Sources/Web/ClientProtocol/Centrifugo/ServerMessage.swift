import JSON
import Primitives

/// A decoded message of the server: a reply, a push or a ping. Members that this client does not need are skipped.
package struct ServerMessage {
    package struct Failure: Error {
        package var code: UInt32 = 0
        package var message = ""
        package var isTemporary = false
    }

    /// The members of all results that the client needs. The id tells which request the reply belongs to.
    package struct Reply {
        package var epoch: UInt64?
        package var offset: UInt64 = 0
        package var isDuplicate = false
        package var recovered = false
        package var wasRecovering = false
        package var isPositioned = false
        package var pingInterval: UInt64 = 0
        /// Seconds until the token expires. 0 means never.
        package var timeToLive: UInt64 = 0
        package var client: [UInt8] = []
        package var publications: [Publication] = []
        /// Server-side subscriptions of a connect reply.
        package var subscriptions: [(channel: [UInt8], reply: Reply)] = []
    }

    package struct Publication {
        package var data: [UInt8] = []
        package var offset: UInt64 = 0
        package var time: UInt64 = 0
        package var id: [UInt8] = []
        package var tags: [UInt8] = []
        package var isDelta = false
        package var key: [UInt8]?
        package var isRemoval = false
        /// The kind of a change, and the offset of its message.
        package var change: (kind: [UInt8], message: UInt64)?
    }

    package enum Push {
        case publication(Publication)
        case gap(from: UInt64, to: UInt64, reason: String)
        case dropped(count: UInt64)
        case unsubscribe(code: UInt32)
        case other
    }

    package enum Content {
        case ping
        case reply(id: UInt64, Result<Reply, Failure>)
        case push(channel: [UInt8], Push)
    }

    /// Decodes a frame with messages that are separated by line feeds.
    package static func decode(_ frame: [UInt8]) throws(JSONError) -> [Content] {
        try frame.withUnsafeBytes { raw -> Result<[Content], JSONError> in
            var scanner = Source(raw)
            var messages: [Content] = []
            do throws(JSONError) {
                scanner.skipWhitespace()
                while !scanner.isAtEnd {
                    messages.append(try message(&scanner))
                    scanner.skipWhitespace()
                }
                return .success(messages)
            } catch {
                return .failure(error)
            }
        }.get()
    }

    private static func message(_ scanner: inout Source) throws(JSONError) -> Content {
        var id: UInt64 = 0
        var failure: Failure?
        var reply = Reply()
        var push: Content?
        var isEmpty = true
        try object(&scanner) { (name, scanner) throws(JSONError) in
            isEmpty = false
            switch name {
            case "id": id = try number(&scanner)
            case "error":
                var found = Failure()
                try object(&scanner) { (name, scanner) throws(JSONError) in
                    switch name {
                    case "code": found.code = UInt32(clamping: try number(&scanner))
                    case "message": found.message = String(decoding: try text(&scanner), as: UTF8.self)
                    case "temporary": found.isTemporary = try flag(&scanner)
                    default: _ = try scanner.value()
                    }
                }
                failure = found
            case "push": push = try self.push(&scanner)
            default: reply = try self.reply(&scanner)
            }
        }
        if isEmpty { return .ping }
        if let push { return push }
        return .reply(id: id, failure.map { .failure($0) } ?? .success(reply))
    }

    private static func reply(_ scanner: inout Source) throws(JSONError) -> Reply {
        var reply = Reply()
        try object(&scanner) { (name, scanner) throws(JSONError) in
            switch name {
            case "epoch": reply.epoch = EpochText.parse(try text(&scanner)[...])
            case "offset": reply.offset = try number(&scanner)
            case "duplicate": reply.isDuplicate = try flag(&scanner)
            case "recovered": reply.recovered = try flag(&scanner)
            case "was_recovering": reply.wasRecovering = try flag(&scanner)
            case "positioned": reply.isPositioned = try flag(&scanner)
            case "ping": reply.pingInterval = try number(&scanner)
            case "ttl": reply.timeToLive = try number(&scanner)
            case "client": reply.client = try text(&scanner)
            case "publications":
                guard try scanner.peek() == UInt8(ascii: "[") else {
                    _ = try scanner.value()
                    return
                }
                try scanner.enterArray()
                while try scanner.nextElement() { reply.publications.append(try publication(&scanner)) }
            case "subs":
                try object(&scanner) { (name, scanner) throws(JSONError) in
                    reply.subscriptions.append((Array(name.utf8), try self.reply(&scanner)))
                }
            default: _ = try scanner.value()
            }
        }
        return reply
    }

    private static func push(_ scanner: inout Source) throws(JSONError) -> Content {
        var channel: [UInt8] = []
        var push = Push.other
        try object(&scanner) { (name, scanner) throws(JSONError) in
            switch name {
            case "channel": channel = try text(&scanner)
            case "pub": push = .publication(try publication(&scanner))
            case "gap", "dropped", "unsubscribe":
                var from: UInt64 = 0
                var to: UInt64 = 0
                var count: UInt64 = 0
                var code: UInt64 = 0
                var reason = ""
                try object(&scanner) { (name, scanner) throws(JSONError) in
                    switch name {
                    case "from": from = try number(&scanner)
                    case "to": to = try number(&scanner)
                    case "count": count = try number(&scanner)
                    case "code": code = try number(&scanner)
                    case "reason": reason = String(decoding: try text(&scanner), as: UTF8.self)
                    default: _ = try scanner.value()
                    }
                }
                switch name {
                case "gap": push = .gap(from: from, to: to, reason: reason)
                case "dropped": push = .dropped(count: count)
                default: push = .unsubscribe(code: UInt32(clamping: code))
                }
            default: _ = try scanner.value()
            }
        }
        return .push(channel: channel, push)
    }

    private static func publication(_ scanner: inout Source) throws(JSONError) -> Publication {
        var publication = Publication()
        try object(&scanner) { (name, scanner) throws(JSONError) in
            switch name {
            case "data":
                let value = try scanner.value()
                publication.data = scanner.raw(value)
            case "b64data": publication.data = try text(&scanner)
            case "offset": publication.offset = try number(&scanner)
            case "delta": publication.isDelta = try flag(&scanner)
            case "time": publication.time = try number(&scanner)
            case "id": publication.id = try text(&scanner)
            case "tags":
                let value = try scanner.value()
                publication.tags = scanner.raw(value)
            case "key": publication.key = try text(&scanner)
            case "removed": publication.isRemoval = try flag(&scanner)
            case "change": publication.change = try change(&scanner)
            default: _ = try scanner.value()
            }
        }
        return publication
    }

    private static func change(_ scanner: inout Source) throws(JSONError) -> (kind: [UInt8], message: UInt64) {
        var change: (kind: [UInt8], message: UInt64) = ([], 0)
        try object(&scanner) { (name, scanner) throws(JSONError) in
            switch name {
            case "kind": change.kind = try text(&scanner)
            case "message": change.message = try number(&scanner)
            default: _ = try scanner.value()
            }
        }
        return change
    }

    // MARK: Steps

    private static func object(
        _ scanner: inout Source,
        _ body: (String, inout Source) throws(JSONError) -> Void
    ) throws(JSONError) {
        guard try scanner.peek() == UInt8(ascii: "{") else {
            _ = try scanner.value()
            return
        }
        try scanner.enterObject()
        while let token = try scanner.nextMember() {
            try body(String(decoding: scanner.text(token), as: UTF8.self), &scanner)
        }
    }

    private static func number(_ scanner: inout Source) throws(JSONError) -> UInt64 {
        let value = try scanner.value()
        return scanner.unsigned(value) ?? 0
    }

    private static func flag(_ scanner: inout Source) throws(JSONError) -> Bool {
        let value = try scanner.value()
        return scanner.boolean(value) ?? false
    }

    private static func text(_ scanner: inout Source) throws(JSONError) -> [UInt8] {
        let value = try scanner.value()
        return value.kind == .string ? scanner.text(value) : []
    }

    /// The scanner together with its buffer.
    private struct Source {
        private var scanner: JSONScanner
        private let bytes: UnsafeRawBufferPointer

        init(_ bytes: UnsafeRawBufferPointer) {
            self.bytes = bytes
            // The node limits the nesting depth of a payload, but its envelope adds further levels.
            scanner = JSONScanner(bytes, depthLimit: .max)
        }

        var isAtEnd: Bool { scanner.isAtEnd }
        mutating func skipWhitespace() { scanner.skipWhitespace() }
        mutating func peek() throws(JSONError) -> UInt8 { try scanner.peek() }
        mutating func value() throws(JSONError) -> JSONValue { try scanner.value() }
        mutating func enterObject() throws(JSONError) { try scanner.enterObject() }
        mutating func enterArray() throws(JSONError) { try scanner.enterArray() }
        mutating func nextMember() throws(JSONError) -> JSONValue? { try scanner.nextMember() }
        mutating func nextElement() throws(JSONError) -> Bool { try scanner.nextElement() }
        func text(_ value: JSONValue) -> [UInt8] { scanner.text(value) }
        func unsigned(_ value: JSONValue) -> UInt64? { scanner.unsigned(value) }
        func boolean(_ value: JSONValue) -> Bool? { scanner.boolean(value) }
        /// Returns the JSON text of a value.
        func raw(_ value: JSONValue) -> [UInt8] { [UInt8](bytes[value.range]) }
    }
}
