import Foundation
import Glibc
import Locks
import TestKit

@testable import vencejo

/// A `RawClient` whose messages are collected by a thread, for tests that must not block.
final class PlainSocket: Sendable {
    private struct State {
        var received: [String] = []
        var closeCode: Int?
        var isEnded = false
        var isReading = false
    }

    private let client: RawClient
    private let state = Lock(State())
    /// The HTTP status of the upgrade response.
    let status: Int

    private init(_ client: RawClient, status: Int) {
        self.client = client
        self.status = status
    }

    /// Connects to `target` on loopback and upgrades. If the response is not 101, the socket is closed and `status`
    /// holds the code, or 0 if there was no response. `receiveBuffer` sets the kernel's buffer size and defers reading
    /// until `read` is called.
    static func connect(
        _ port: Int,
        _ target: String,
        headers: [(name: String, value: String)] = [],
        receiveBuffer: Int32 = 0
    ) throws -> PlainSocket {
        let client = try RawClient(port: port)
        if receiveBuffer > 0 { client.set(SO_RCVBUF, to: receiveBuffer) }
        let lines = headers.map { "\($0.name): \($0.value)\r\n" }.joined()
        let socket = PlainSocket(client, status: client.upgrade(target, host: "127.0.0.1:\(port)", headers: lines))
        // From now on, silence does not end the connection.
        for timeout in [SO_RCVTIMEO, SO_SNDTIMEO] { client.set(timeout, to: timeval()) }
        if socket.status == 101 {
            if receiveBuffer == 0 { socket.read() }
        } else {
            socket.state.withLock { $0.isEnded = true }
            socket.close()
        }
        return socket
    }

    /// Starts reading, unless a thread already does.
    func read() {
        let wasReading: Bool = state.withLock { state in
            defer { state.isReading = true }
            return state.isReading
        }
        if wasReading { return }
        Thread.detachNewThread { while !self.isEnded { self.note(self.client.frame()) } }
    }

    private func note(_ frame: RawClient.Frame) {
        if frame == .ping { _ = client.sendWithoutWaiting(RawClient.frame("", opcode: 10)) }
        state.withLock { state in
            switch frame {
            case .text(let text): state.received.append(text)
            case .binary(let bytes): state.received.append(String(decoding: bytes, as: UTF8.self))
            case .close(let code):
                state.closeCode = code
                state.isEnded = true
            case .end: state.isEnded = true
            case .ping, .pong, .deflated: break
            }
        }
    }

    func send(_ text: String) { client.say(text) }

    /// All text frames so far.
    var received: [String] { state.withLock { $0.received } }
    var isEnded: Bool { state.withLock { $0.isEnded } }
    /// From the server's close frame.
    var closeCode: Int? { state.withLock { $0.closeCode } }

    /// The text frames, parsed as JSON objects.
    var objects: [[String: Any]] {
        received.flatMap { $0.split(separator: "\n") }.compactMap {
            try? JSONSerialization.jsonObject(with: Data($0.utf8)) as? [String: Any]
        }
    }

    /// Waits for a matching object.
    func await(within seconds: Double = 20, _ fits: ([String: Any]) -> Bool) async throws -> [String: Any] {
        var found: [String: Any]?
        _ = try await eventually(within: seconds) {
            found = objects.first(where: fits)
            return found != nil
        }
        guard let found else { throw ClusterFailure("did not arrive; received \(received.suffix(5))") }
        return found
    }

    func close() { client.shutDown() }
}
