import Keys
import PeerProtocol
import Primitives

/// Gathers the results of applied entries. Each relay gets one message, or several if the replies are too long for one
/// frame.
struct OutgoingKeyResults {
    private(set) var results: [KeyResults] = []
    private(set) var served: [KeyServed] = []

    private let partition: PartitionID
    private var bytes = 0
    /// The messages from these positions on take further replies.
    private var firstOpenResults = 0
    private var firstOpenServed = 0

    init(_ partition: PartitionID) { self.partition = partition }

    mutating func add(_ result: KeyResults.Result, for relay: RelayID) {
        makeSpace(for: result.outcome.byteCount)
        if let row = results[firstOpenResults...].firstIndex(where: { $0.relay == relay }) {
            results[row].results.append(result)
        } else {
            results.append(KeyResults(partition: partition, relay: relay, results: [result]))
        }
    }

    mutating func add(_ reply: KeyServed.Reply, for relay: RelayID) {
        makeSpace(for: reply.bytes.count)
        if let row = served[firstOpenServed...].firstIndex(where: { $0.relay == relay }) {
            served[row].replies.append(reply)
        } else {
            served.append(KeyServed(partition: partition, relay: relay, replies: [reply]))
        }
    }

    /// Starts new messages if the current ones would become too long.
    private mutating func makeSpace(for size: Int) {
        if bytes > 0, bytes + size > 1 << 20 {
            bytes = 0
            firstOpenResults = results.count
            firstOpenServed = served.count
        }
        bytes += size + 32
    }
}
