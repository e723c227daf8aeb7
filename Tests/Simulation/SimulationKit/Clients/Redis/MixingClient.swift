import Broker
import Primitives
import RESP

/// Sends what followers take shortcuts for: scripts, and reads in a pipeline with writes, with short and long replies.
/// Nobody else writes its counter, so it knows what each reply must be, also when a new owner gives it.
final class MixingClient: RESPClient {
    /// It draws a random number, asks for the time, and reads a key that it does not write.
    private static let script = """
        redis.call('SET', KEYS[2], math.random(1000000) .. ' ' .. redis.call('TIME')[2])
        redis.call('SADD', KEYS[3], 'a', 'b', 'c', 'd', 'e')
        redis.call('SPOP', KEYS[3], 2)
        local padding = redis.call('GET', KEYS[4]) or ''
        return {redis.call('INCR', KEYS[1]), padding:sub(1, tonumber(ARGV[1]))}
        """
    private static let padding = String(repeating: "p", count: 600)

    private var left: Int
    /// Changes after each request whose outcome is unknown, because that may still run.
    private var generation = 0
    private var counted: Int64 = 0

    override init(_ simulation: Simulation) {
        left = simulation.redisRandom.pick(40...120)
        super.init(simulation)
    }

    override func begin() { step() }
    override func forgetSession() { (generation, counted) = (generation + 1, 0) }

    private func step() {
        guard !isStopped else { return }
        if !isWaiting, left > 0 { ask() }
        after(random.around(.milliseconds(random.chance(1, in: 4) ? 100 : 2))) { [unowned self] in step() }
    }

    private func ask() {
        left -= 1
        let (counter, text) = ("mixed\(number)-\(generation)", "padding\(number)")
        let length = random.chance(1, in: 2) ? 5 : Self.padding.count
        guard counted > 0 else {
            return send([["SET", text, Self.padding], ["INCR", counter]]) { [unowned self] in
                check($0[0].errorText == nil ? $0[1] : $0[0], nil, length)
            }
        }
        if random.chance(1, in: 2) {
            send([["INCR", counter], ["GETRANGE", text, "0", "\(length - 1)"]]) { [unowned self] in
                check($0[0], $0[1].errorText == nil ? $0[1] : nil, length)
            }
        } else {
            send([["EVAL", Self.script, "4", counter, "drawn", "letters", text, "\(length)"]]) { [unowned self] in
                check($0[0].elements?.first ?? $0[0], $0[0].elements?.last, length)
            }
        }
    }

    private func check(_ count: RESPValue, _ text: RESPValue?, _ length: Int) {
        // An owner that answers early may lose writes with its ownership.
        let keepsWrites = simulation.swarm.broker.keyAck == .quorum && !simulation.mayHaveLostWrites
        guard let count = count.number else { return forgetSession() }
        guard keepsWrites else { return counted = count }
        counted += 1
        guard count != counted || text.map({ $0.text?.utf8.count != length }) == true else { return }
        simulation.fail("client \(number) expected \(counted) and \(length) bytes, but got \(count) and \(text as Any)")
    }
}
