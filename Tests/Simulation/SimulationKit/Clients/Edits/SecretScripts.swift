import Primitives
import RESP
import Rooms

/// A Redis client whose scripts publish secrets, which thereby also enter the logs of keys. `Eraser` erases them.
final class SecretScripts: RESPClient {
    static let room = RoomName("erased-scripts")

    private var count = 0
    /// The secrets whose scripts have run.
    private(set) var published: [String] = []

    override func begin() {
        guard !isStopped else { return }
        if !isWaiting, simulation.primary.isFounded {
            count += 1
            let secret = "\"scripted-\(count)-\""
            let script = "redis.call('INCR', KEYS[1]) return redis.call('PUBLISH', ARGV[1], ARGV[2])"
            send([["EVAL", script, "1", "secrets", SecretScripts.room.description, secret]]) { [unowned self] replies in
                if replies[0].number != nil { published.append(secret) }
            }
        }
        after(random.milliseconds(100...400)) { [unowned self] in begin() }
    }
}
