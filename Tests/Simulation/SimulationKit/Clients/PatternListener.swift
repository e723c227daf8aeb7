import Primitives
import RESP
import Rooms

/// A Redis client that subscribes to stored rooms by a pattern. It may miss messages after a fault, but gets none twice
/// and none out of order.
final class PatternListener: RESPClient {
    private var isSubscribed = false
    /// By room: how many of its stored messages this connection has got or missed.
    private var passed: [String: Int] = [:]

    override func begin() {
        guard !isStopped else { return }
        if !isWaiting, !isSubscribed {
            send([["HELLO", "3"], ["PSUBSCRIBE", "room-*"]]) { [unowned self] replies in
                if replies.allSatisfy({ $0.errorText == nil }) { isSubscribed = true } else { moveAway() }
            }
        }
        after(random.milliseconds(50...200)) { [unowned self] in begin() }
    }

    override func forgetSession() {
        isSubscribed = false
        passed = [:]
    }

    override func take(push: [RESPValue]) {
        guard push.count == 4, let room = push[2].text, let payload = push[3].bytes else {
            return simulation.fail("client \(number) was sent \(push)")
        }
        guard !simulation.mayHaveLostWrites else { return }
        let message = messageNumber(json: payload)
        func find() -> Int? {
            simulation.messages.messages(of: RoomName(room)).dropFirst(passed[room] ?? 0).firstIndex(of: message)
        }
        if find() == nil { simulation.examineLogs() }
        guard let index = find() else {
            return simulation.fail("client \(number) got message \(message) of \(room) twice or out of order")
        }
        passed[room] = index + 1
        simulation.sometimes.note(.patternHeard)
    }
}
