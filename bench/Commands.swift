/// Commands of the Centrifugo client protocol v2, with command numbers that are counted per connection, and publishes
/// and subscriptions of other servers' protocols.
extension LoadLoop {
    /// Subscribes to a room. With `after`, also requests the messages after that position.
    func subscribe(_ connection: Connection, room: String, after position: (epoch: String, offset: UInt64)? = nil) {
        connection.lastCommand += 1
        if let encoding = connection.encoding, encoding.isProtobuf {
            precondition(position == nil, "no benchmark resumes in Protobuf")
            let id = UInt8(connection.lastCommand)
            encoding.appendCommand(id, field: 5, text: room, in: 1, to: &connection.output)
            return markDirty(connection)
        }
        var text = "{\"id\":\(connection.lastCommand),\"subscribe\":{\"channel\":\"\(room)\""
        if let position {
            text += ",\"recover\":true,\"epoch\":\"\(position.epoch)\",\"offset\":\(position.offset)"
        }
        send(text + "}}", on: connection)
    }

    func unsubscribe(_ connection: Connection, room: String) {
        connection.lastCommand += 1
        send("{\"id\":\(connection.lastCommand),\"unsubscribe\":{\"channel\":\"\(room)\"}}", on: connection)
    }

    /// Publishes message `number`, and returns the command's number.
    @discardableResult
    func publish(
        _ connection: Connection,
        room: [UInt8],
        message number: UInt64,
        size: Int,
        filler: Payload.Filler = .letters,
        idempotent: Bool = false
    ) -> UInt64 {
        connection.lastCommand += 1
        scratch.removeAll(keepingCapacity: true)
        append("{\"id\":")
        appendNumber(connection.lastCommand)
        append(",\"publish\":{\"channel\":\"")
        scratch.append(contentsOf: room)
        append("\",\"data\":")
        Payload.append(number, size: size, filler: filler, to: &scratch)
        if idempotent {
            append(",\"idempotency_key\":\"b")
            appendNumber(number)
            append("\"")
        }
        append("}}")
        scratch.withUnsafeBytes { ClientFrame.append($0, to: &connection.output) }
        markDirty(connection)
        return connection.lastCommand
    }

    /// Requests a page of a room's history after `since`.
    func history(_ connection: Connection, room: String, since: (epoch: String, offset: UInt64)?, limit: Int) {
        connection.lastCommand += 1
        var text = "{\"id\":\(connection.lastCommand),\"history\":{\"channel\":\"\(room)\",\"limit\":\(limit)"
        if let since { text += ",\"since\":{\"offset\":\(since.offset),\"epoch\":\"\(since.epoch)\"}" }
        send(text + "}}", on: connection)
    }

    /// Sends `PUBLISH room payload` in RESP.
    func redisPublish(
        _ connection: Connection,
        room: [UInt8],
        message number: UInt64,
        size: Int,
        filler: Payload.Filler = .letters
    ) {
        scratch.removeAll(keepingCapacity: true)
        append("*3\r\n$7\r\nPUBLISH\r\n$")
        appendNumber(UInt64(room.count))
        append("\r\n")
        scratch.append(contentsOf: room)
        append("\r\n$")
        finishPublish(connection, number, size, filler)
    }

    /// Completes the command in `scratch` with the length and the payload, in the format that RESP and NATS share, and
    /// sends it.
    private func finishPublish(_ connection: Connection, _ number: UInt64, _ size: Int, _ filler: Payload.Filler) {
        appendNumber(UInt64(max(size, Payload.minimumSize)))
        append("\r\n")
        Payload.append(number, size: size, filler: filler, to: &scratch)
        append("\r\n")
        connection.output.append(contentsOf: scratch)
        markDirty(connection)
    }

    func redisSubscribe(_ connection: Connection, room: String) {
        connection.output += RedisBatch(["SUBSCRIBE", room]).bytes
        markDirty(connection)
    }

    /// Sends `POST /api/publish`.
    func httpPublish(_ connection: Connection, room: [UInt8], message number: UInt64, size: Int, filler: Payload.Filler)
    {
        let (head, middle): (StaticString, StaticString) = (#"{"channel":""#, #"","data":"#)
        let around: Int = head.utf8CodeUnitCount + room.count + middle.utf8CodeUnitCount + 1
        scratch.removeAll(keepingCapacity: true)
        append("POST /api/publish HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: ")
        appendNumber(UInt64(around + max(size, Payload.minimumSize)))
        append("\r\n\r\n")
        append(head)
        scratch.append(contentsOf: room)
        append(middle)
        Payload.append(number, size: size, filler: filler, to: &scratch)
        append("}")
        connection.output.append(contentsOf: scratch)
        markDirty(connection)
    }

    /// Sends `PUB room [inbox] size` and the payload.
    func natsPublish(
        _ connection: Connection,
        room: [UInt8],
        replyTo inbox: [UInt8]? = nil,
        message number: UInt64,
        size: Int,
        filler: Payload.Filler = .letters
    ) {
        scratch.removeAll(keepingCapacity: true)
        append("PUB ")
        scratch.append(contentsOf: room)
        append(" ")
        if let inbox {
            scratch.append(contentsOf: inbox)
            append(" ")
        }
        finishPublish(connection, number, size, filler)
    }

    /// Subscribes, and sends a PING. NATS does not acknowledge subscriptions, but it answers the PING.
    func natsSubscribe(_ connection: Connection, room: String) {
        connection.output.append(contentsOf: "SUB \(room) 1\r\nPING\r\n".utf8)
        markDirty(connection)
    }

    /// Sends only the message, because an Nchan WebSocket belongs to one room.
    func nchanPublish(_ connection: Connection, message number: UInt64, size: Int) {
        scratch.removeAll(keepingCapacity: true)
        Payload.append(number, size: size, to: &scratch)
        scratch.withUnsafeBytes { ClientFrame.append($0, to: &connection.output) }
        markDirty(connection)
    }

    private func append(_ text: StaticString) {
        scratch.append(contentsOf: UnsafeBufferPointer(start: text.utf8Start, count: text.utf8CodeUnitCount))
    }

    private func appendNumber(_ number: UInt64) {
        if number >= 10 { appendNumber(number / 10) }
        scratch.append(0x30 + UInt8(number % 10))
    }
}
