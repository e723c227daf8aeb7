import Foundation
import Glibc
import Locks
import RESP
import TestKit

/// A raw Redis connection. It uses RESP3, which distinguishes pushed messages from replies.
final class RedisSocket: Sendable {
    private struct State {
        var replies: [RESPValue] = []
        var messages: [Message] = []
        var asked = 0
        var isEnded = false
        var isReading = false
    }

    /// A message that a subscriber received.
    struct Message: Equatable {
        /// `message`, `pmessage` or `smessage`.
        var kind: String
        var pattern: String
        var channel: String
        var payload: String
    }

    private let socket: RawSocket
    private let state = Lock(State())

    private init(_ port: Int) throws { socket = try RawSocket(port: port) }

    /// `receiveBuffer` sets the kernel's buffer size, for a client that will not read.
    static func connect(_ port: Int, receiveBuffer: Int32 = 0) async throws -> RedisSocket {
        let client = try RedisSocket(port)
        if receiveBuffer > 0 {
            client.socket.set(SO_RCVBUF, to: receiveBuffer)
        } else {
            client.read()
            _ = try await client.call("HELLO", "3")
        }
        return client
    }

    /// Starts reading.
    func read() {
        let isFirst = state.withLock { state in
            defer { state.isReading = true }
            return !state.isReading
        }
        // It keeps itself alive until the connection closes.
        if isFirst { Thread.detachNewThread { self.readReplies() } }
    }

    private func readReplies() {
        var parser = RESPReplyParser()
        var buffer: [UInt8] = []
        while let bytes = socket.receive(), !bytes.isEmpty {
            buffer += bytes
            var position = 0
            let isGood = buffer.withUnsafeBytes { raw in
                do {
                    while let value = try parser.next(raw, from: &position) { take(value) }
                    return true
                } catch {
                    return false
                }
            }
            buffer.removeFirst(position)
            if !isGood { break }
        }
        state.withLock { $0.isEnded = true }
    }

    private func take(_ value: RESPValue) {
        let words = (value.elements ?? []).map { $0.text ?? "" }
        let message: Message? =
            switch words.first {
            case "message" where words.count == 3, "smessage" where words.count == 3:
                Message(kind: words[0], pattern: "", channel: words[1], payload: words[2])
            case "pmessage" where words.count == 4:
                Message(kind: words[0], pattern: words[1], channel: words[2], payload: words[3])
            default: nil
            }
        state.withLock { state in
            if let message { state.messages.append(message) } else { state.replies.append(value) }
        }
    }

    /// Writes commands. Each gets one reply, except that the SUBSCRIBE family gets one per name.
    func send(_ commands: [[String]]) { socket.send(RESPClient.encoded(commands: commands)) }

    /// Sends a pipeline and returns its replies.
    func pipeline(_ commands: [[String]], within seconds: Double = 60) async throws -> [RESPValue] {
        let from = state.withLock { state in
            defer { state.asked += commands.count }
            return state.asked
        }
        // Send long pipelines in parts, because a write that the peer does not read would block the thread.
        for start in stride(from: 0, to: commands.count, by: 100) {
            let part = Array(commands[start..<min(start + 100, commands.count)])
            send(part)
            let wanted = from + start + part.count
            let isAnswered = try await eventually(within: seconds) {
                state.withLock { $0.replies.count >= wanted || $0.isEnded }
            }
            guard isAnswered, state.withLock({ $0.replies.count >= wanted }) else {
                throw ClusterFailure("no answer to \(part.first ?? []) and \(part.count - 1) more")
            }
        }
        return state.withLock { Array($0.replies[from..<from + commands.count]) }
    }

    /// One command, one reply.
    @discardableResult
    func call(_ words: String...) async throws -> RESPValue { try await pipeline([words])[0] }

    var messages: [Message] { state.withLock { $0.messages } }
    var messageCount: Int { state.withLock { $0.messages.count } }
    var isEnded: Bool { state.withLock { $0.isEnded } }

    func close() { socket.shutDown() }
}
