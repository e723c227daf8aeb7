import Broker
import Hubs
import Primitives
import Rooms

/// Appends batches to a durable stream, with an idempotency key for each message as a publish hook gives them. Each
/// batch repeats some messages of those before it, which must be left out.
final class StreamAppender: Client {
    static let room = RoomName("stream")
    /// Above the numbers of all other messages.
    private static let firstNumber: UInt64 = 1 << 42

    private lazy var random = Xoshiro256(seed: SplitMix64.mix(simulation.scenario.seed &+ 11))
    private var next = StreamAppender.firstNumber + 3
    private var requests: [UInt64: [UInt64]] = [:]
    private var acknowledged: Set<UInt64> = []

    override func begin() {
        guard !isStopped else { return }
        if connection != nil || connect() != nil { append() }
        after(random.milliseconds(10...80)) { [unowned self] in begin() }
    }

    private func append() {
        next += 1 + random.below(3)
        let numbers = (0...random.below(4)).map { _ in next - random.below(4) }
        var write = StreamCommand(.appendOrCreate, by: Author(.backend))
        write.messages = numbers.map { MessageBody(payload: Array(#"{"n":\#($0)}"#.utf8)[...]).encoded()[...] }
        write.keys = numbers.map { ArraySlice("\($0)".utf8) }
        let command = command()
        requests[command] = numbers
        request { [write] in
            $0.hub.perform(RequestToken(session: $1, command: command), .stream(StreamAppender.room, write))
        }
    }

    override func published(_ command: UInt64, _ result: Result<PublishOutcome, RequestError>) {
        guard let numbers = requests.removeValue(forKey: command), case .success(.stream(let receipt)) = result,
            receipt.verdict == .applied
        else { return }
        acknowledged.formUnion(numbers)
    }

    /// A clock that jumps lets keys expire.
    override func check(in cluster: SimulatedCluster) {
        guard !simulation.mayHaveLostWrites, simulation.swarm.keepsTime else { return }
        simulation.examineLogs()
        let stored = simulation.messages.messages(of: StreamAppender.room)
        if Set(stored).count < stored.count { simulation.fail("a stream has a message twice, despite its key") }
        if let lost = acknowledged.subtracting(stored).min() { simulation.fail("a stream lacks message \(lost)") }
        if !acknowledged.isEmpty { simulation.sometimes.note(.streamExact) }
    }
}
