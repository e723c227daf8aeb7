import Hubs
import Keys
import Primitives
import RESP
import Rooms

/// The subcommands of PUBSUB.
extension CommandContext {
    func pubsub(_ arguments: [[UInt8]]) {
        let isPerNode = listenerRole.kind != .standalone
        switch subcommand {
        case "channels":
            let pattern = arguments.count > 2 ? Glob(arguments[2]) : nil
            if isPerNode { return write(names: shard.node.names(.channel, matching: pattern)) }
            askChannels(.names(pattern)) { write($0) }
        case "shardchannels":
            let pattern = arguments.count > 2 ? arguments[2] : [UInt8(ascii: "*")]
            if isPerNode { return write(names: shard.node.names(.shard, matching: Glob(pattern))) }
            askChannels(.names(Glob(ChannelName.shardPrefix + pattern))) { answer in
                guard case .names(let rooms) = answer else { return }
                self.write(names: rooms.map { Array($0.bytes.dropFirst(ChannelName.shardPrefix.count)) })
            }
        case "numsub": counts(.channel, Array(arguments.dropFirst(2)), isPerNode)
        case "shardnumsub": counts(.shard, Array(arguments.dropFirst(2)), isPerNode)
        case "numpat":
            if isPerNode { return reply.integer(shard.node.nameCount(.pattern)) }
            askChannels(.patterns) { write($0) }
        default:
            help(
                "PUBSUB",
                [
                    "CHANNELS [<pattern>]",
                    "    Return the currently active channels matching a <pattern> (default: '*').",
                    "NUMPAT", "    Return number of subscriptions to patterns.", "NUMSUB [<channel> ...]",
                    "    Return the number of subscribers for the specified channels, excluding",
                    "    pattern subscriptions(default: no channels).", "SHARDCHANNELS [<pattern>]",
                    "    Return the currently active shard level channels matching a <pattern> (default: '*').",
                    "SHARDNUMSUB [<shardchannel> ...]",
                    "    Return the number of subscribers for the specified shard level channel(s)",
                ]
            )
        }
    }

    private func write(names: [[UInt8]]) {
        reply.array(names.count)
        for name in names { reply.bulk(name) }
    }

    /// Counts the subscribers in the cluster on the standalone listener, and those of this node on the others. There,
    /// Socket.IO's adapter adds up the counts of all masters.
    private func counts(_ kind: RESPNode.ChannelKind, _ names: [[UInt8]], _ isPerNode: Bool) {
        if isPerNode || names.isEmpty {
            reply.array(names.count * 2)
            for name in names {
                reply.bulk(name)
                reply.integer(shard.node.count(kind, name))
            }
            return
        }
        askChannels(.counts(names.map { shard.room(kind, $0) })) { answer in
            guard case .counts(let counts) = answer, counts.count == names.count else { return }
            self.reply.array(names.count * 2)
            for (name, count) in zip(names, counts) {
                self.reply.bulk(name)
                self.reply.integer(count)
            }
        }
    }

    private func write(_ answer: ChannelReply) {
        switch answer {
        case .names(let rooms):
            let names = rooms.filter { !ChannelName.isReserved($0.bytes) }
            reply.array(names.count)
            for name in names { reply.bulk(settings.channelNames.channel(of: name)) }
        case .patterns(let globs): reply.integer(globs.count)
        case .counts, .scheduled, .table, .unread: break
        }
    }
}
