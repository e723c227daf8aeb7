import Glibc

/// One end of a connection between threads of a `BareCrowd`. Messages that are added together share a write.
struct BareLink {
    struct Message {
        /// A record takes these steps in order.
        enum Step { case publish, append, synced, deliver }

        var step: Step
        var record: Int
    }

    let socket: Int32
    private var output: [Message] = []

    init(_ socket: Int32) { self.socket = socket }

    mutating func add(_ step: Message.Step, _ record: Int) { output.append(Message(step: step, record: record)) }

    /// The receiver notices if it fails.
    mutating func flush() {
        guard !output.isEmpty else { return }
        _ = output.withUnsafeBytes { send(socket, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL)) }
        output.removeAll(keepingCapacity: true)
    }

    /// Waits for at least one message. Returns nil if the connection is closed.
    func receive() -> [Message]? {
        let size = MemoryLayout<Message>.stride
        let messages = [Message](unsafeUninitializedCapacity: 256) { buffer, count in
            guard let start = UnsafeMutableRawPointer(buffer.baseAddress) else { return }
            let bytes = recv(socket, start, buffer.count * size, 0)
            guard bytes > 0 else { return }
            let missing = (size - bytes % size) % size
            guard missing == 0 || recv(socket, start + bytes, missing, Int32(MSG_WAITALL)) == missing else { return }
            count = (bytes + missing) / size
        }
        return messages.isEmpty ? nil : messages
    }
}
