import Hubs
import Keys
import Primitives

/// Pipelines with long replies. The owner answers the first commands of a batch, and the connection sends the rest
/// again when the client has read those replies. See `ReplyAllowance`.
extension RESPConnection {
    private static let overtaken =
        "ERR replies too long: earlier commands of this pipeline have returned more than the node's memory allows at "
        + "once. This command was not executed. Send long reads separately from writes"

    /// Takes care of the commands of a batch that follow the first `answered`.
    func resume(_ batch: Batch, after answered: Int) {
        guard var decoded = batch.bytes.withUnsafeBytes({ try? KeyBatch(decoding: $0) }) else {
            preconditionFailure("a connection can decode its own batch")
        }
        decoded.items.removeFirst(answered)
        let left = BatchRows(batch.rows.dropFirst(answered))
        // The first script of a batch carries the channel limits for all others.
        if let first = left.firstIndex(where: { rows[$0].traits.contains(.script) }),
            case .command(let database, let arguments) = decoded.items[first]
        {
            let wrapped = withScriptRules(left[first], ScriptCaller.plain(arguments))
            decoded.items[first] = .command(database: database, arguments: wrapped)
        }
        let rest = Batch(
            rows: left,
            bytes: decoded.encoded()[...],
            partition: batch.partition,
            ticket: 0,
            isReadOnly: batch.isReadOnly || !left.contains { rows[$0].traits.contains(.logged) },
            started: shard.now
        )
        if !pipeline.keep(rest: rest) { refuse(rest, RESPConnection.overtaken) }
    }

    /// A client whose further input waits may not read before it has sent all of it. It gets as many replies as may be
    /// buffered for it.
    private var maySendRest: Bool {
        pipeline.hasRest && output.bytes.isEmpty && (output.isWritable || pipeline.isHoldingBack && !isBackedUp)
    }

    /// Sends the rest in a task of its own, so that other connections have their turn first.
    func sendRestSoon() {
        guard maySendRest else { return }
        shard.loop.execute { [shard, id] in
            shard.readClock()
            shard.clients[id]?.sendRest()
            shard.finishInput()
        }
    }

    private func sendRest() {
        guard maySendRest, var rest = pipeline.takeRest() else { return }
        rest.started = shard.now
        send(rest, mayUseReplica: readsNearby)
        pipeline.keepAlone()
    }
}
