import Broker
import Hubs
import Keys
import Primitives

/// Batches as arrays, for clients that have no buffers to reuse.
extension Broker {
    func execute(_ token: RequestToken, keyPartition: Int, batch: [UInt8], isReadOnly: Bool) {
        execute(token, keyPartition: keyPartition, batch: batch[...], isReadOnly: isReadOnly)
    }

    func write(keyPartition: Int, batch: [UInt8]) -> KeyOutcome? {
        write(keyPartition: keyPartition, batch: batch[...])
    }

    func read(keyPartition: Int, batch: [UInt8], isNearby: Bool = false) -> KeyOutcome? {
        var replies = OutputBuffer()
        let isAnswered = batch.withUnsafeBytes {
            read(keyPartition: keyPartition, batch: $0, isNearby: isNearby, into: &replies)
        }
        return isAnswered ? .replied(replies.take()) : nil
    }
}
