import Hubs
import Keys
import Primitives
import RESP
import Rooms

/// The view of a connection that node and cluster commands (INFO, CONFIG, CLUSTER and the like) get. They can write a
/// reply and run queries, but cannot touch the connection's pipeline, output or subscriptions.
///
/// A command that has run a query calls `completeCommand` once its reply is written.
struct CommandContext {
    private let connection: RESPConnection

    init(_ connection: RESPConnection) { self.connection = connection }

    var shard: RESPEdge { connection.shard }
    var settings: RESPSettings { shard.settings }
    var registry: CommandRegistry { shard.registry }
    var listenerRole: ListenerRole { connection.listenerRole }
    var user: RedisUser { connection.client.user }
    /// In lower case.
    var subcommand: String { connection.client.lastSubcommand }

    // MARK: The reply

    var reply: RESPWriter {
        get { connection.reply }
        // A setter would copy the bytes at every element.
        nonmutating _modify { yield &connection.reply }
    }

    func fail(_ text: String) { connection.fail(text) }
    func completeCommand() { connection.completeCommand() }

    func help(_ container: String, _ lines: [String]) {
        let all =
            ["\(container) <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"] + lines + [
                "HELP", "    Print this help.",
            ]
        reply.array(all.count)
        for line in all { reply.simple(line) }
    }

    /// Keeps only the first arguments of the command for SLOWLOG.
    func redact(after count: Int) {
        let shown = connection.currentCommand.arguments.prefix(count)
        connection.currentCommand.arguments = shown + [Array("(redacted)".utf8)]
    }

    /// Returns why the user may not make another call, or nil.
    func permissionError(_ row: Int, _ arguments: [[UInt8]]) -> String? { connection.permissionError(row, arguments) }

    // MARK: Queries

    /// Encodes a batch of one command.
    func batch(_ arguments: [[UInt8]]) -> [UInt8] { connection.batch(arguments) }

    /// See `RESPConnection.ask`.
    func ask(
        _ partitions: [Int],
        _ batch: [UInt8],
        isReadOnly: Bool,
        isLenient: Bool = false,
        _ done: @escaping ([[UInt8]]) -> Void
    ) {
        connection.ask(partitions, batch, isReadOnly: isReadOnly, isLenient: isLenient, done)
    }

    func askShards<Answer: Sendable>(
        _ query: @escaping @Sendable (RESPEdge) -> Answer,
        then done: @escaping ([Answer]) -> Void
    ) {
        connection.askShards(query, then: done)
    }

    /// Answers with OK when the command's change has reached all shards of the node.
    func acknowledgeOncePropagated() { connection.acknowledgeOncePropagated() }

    /// Asks the cluster about channels. The command is completed after `write`.
    func askChannels(_ query: ChannelQuery, _ write: @escaping (ChannelReply) -> Void) {
        connection.askChannels(query, write)
    }

    func saveKeys(waitsForEnd: Bool, _ done: @escaping (RESPSaveOutcome) -> Void) {
        connection.pipeline.wait(for: .shards)
        shard.node.save(from: shard, waitsForEnd: waitsForEnd, done)
    }

    /// See `RESPConnection.changeUsers`.
    func changeUsers(_ change: @escaping RESPConnection.UserChange, done: @escaping (Int) -> Void) {
        connection.changeUsers(change, done: done)
    }
}

/// Returns an argument as a word in lower case.
func word(_ bytes: [UInt8]) -> String { String(decoding: bytes, as: UTF8.self).lowercased() }
