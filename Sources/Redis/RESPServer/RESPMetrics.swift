import Keys
import Primitives

/// The counters of one shard of the RESP server since startup. A plain value, so the admin API gets a copy.
package struct RESPMetrics: Sendable {
    /// What a connection is used for.
    package enum Use: Int, CaseIterable, Sendable {
        /// Keys.
        case cache
        /// Channels and patterns.
        case pubsub
        /// Everything about the connection and the server.
        case other
    }

    package struct CommandCount: Sendable {
        package var calls: UInt64 = 0
        /// The time from dispatch to reply, including the wait for the log. Commands of one batch share its time
        /// evenly.
        package var microseconds: UInt64 = 0
        /// Refused before they ran.
        package var rejected: UInt64 = 0
        /// Answered with an error.
        package var failed: UInt64 = 0
        /// Calls by duration: bucket `b` counts those of less than 2^b microseconds.
        package var durations = [UInt32](repeating: 0, count: 32)

        mutating func called(microseconds: UInt64, failed isFailed: Bool) {
            calls &+= 1
            self.microseconds &+= microseconds
            if isFailed { failed &+= 1 }
            durations[min(31, UInt64.bitWidth - microseconds.leadingZeroBitCount)] &+= 1
        }
    }

    /// Current connections.
    package var connections = 0
    /// Connections with a subscription.
    package var subscribers = 0
    /// Connections that are waiting for a key or for the end of CLIENT PAUSE.
    package var blocked = 0
    /// The distinct keys that they wait for, and those of XREADGROUP among them. Only INFO counts these.
    var awaitedKeys = (all: 0, ofGroups: 0)
    /// Connections with CLIENT TRACKING.
    package var trackers = 0
    /// The numbers of tracked keys, of key-client pairs, and of prefixes.
    package var trackedKeys = 0
    package var trackedItems = 0
    package var trackedPrefixes = 0
    package var connectionsTotal: UInt64 = 0
    package var rejectedConnections: UInt64 = 0
    /// By `RESPRefusal`.
    package var refusals = [UInt64](repeating: 0, count: RESPRefusal.allCases.count)
    /// Connections that a drain or an outage closed when they were idle, and those that a drain cut off at its end.
    package var moved: UInt64 = 0
    package var cut: UInt64 = 0
    package var commandsTotal: UInt64 = 0
    /// Commands by use.
    package var commandsByUse = [UInt64](repeating: 0, count: Use.allCases.count)
    package var publishes: UInt64 = 0
    /// Messages written to subscribers.
    package var deliveries: UInt64 = 0
    package var batches: UInt64 = 0
    package var batchesReadOnly: UInt64 = 0
    /// Replies that have reached a limit for big keys.
    package var bigReplies: UInt64 = 0
    /// See `CommandTrouble`.
    package var failedCommands: UInt64 = 0
    package var slowCommands: UInt64 = 0
    package var flushCommands: UInt64 = 0
    /// Connections that were closed because the outcome of a write is not known.
    package var unknownOutcomes: UInt64 = 0
    /// Connections that were closed because they read too slowly, by class.
    package var slowNormal: UInt64 = 0
    package var slowSubscribers: UInt64 = 0
    package var queryBufferOverflows: UInt64 = 0
    package var protocolErrors: UInt64 = 0
    /// Times that PSUBSCRIBE was refused because the shard had too many distinct patterns.
    package var patternsRefused: UInt64 = 0
    package var bytesIn: UInt64 = 0
    package var bytesOut: UInt64 = 0
    package var largestInput = 0
    package var largestOutput = 0
    package var flushes: UInt64 = 0
    /// Commands in the last whole second.
    package var commandsPerSecond: UInt64 = 0
    private var commandsBeforeSecond: UInt64 = 0
    /// By the command's row in the `CommandRegistry`.
    package var commands: [CommandCount] = []
    /// Error replies by code.
    package var errors: [String: UInt64] = [:]

    package init() {}

    package var errorsTotal: UInt64 { errors.values.reduce(0, &+) }

    /// Names of the commands, in the order of `commands`.
    package static var commandNames: [String] { CommandRegistry.all.commands.map(\.name) }

    /// Counts a command that has run. `reply` begins with its reply. Returns true if that is an error.
    @inline(__always) @discardableResult
    mutating func count(_ row: Int, microseconds: UInt64, reply: some Collection<UInt8>) -> Bool {
        let isFailed = reply.first == UInt8(ascii: "-")
        commands[row].called(microseconds: microseconds, failed: isFailed)
        if isFailed { countError(reply) }
        return isFailed
    }

    /// Scripts can make up codes, so their number is bounded.
    mutating func countError(_ reply: some Collection<UInt8>) {
        let code = String(decoding: reply.dropFirst().prefix { $0 != 32 && $0 != 13 }.prefix(32), as: UTF8.self)
        if errors[code] != nil || errors.count < 128 { errors[code, default: 0] += 1 }
    }

    /// Called once a second.
    mutating func endSecond() {
        commandsPerSecond = commandsTotal &- commandsBeforeSecond
        commandsBeforeSecond = commandsTotal
    }

    /// Resets what CONFIG RESETSTAT resets.
    mutating func reset() {
        connectionsTotal = 0
        rejectedConnections = 0
        commandsTotal = 0
        commandsBeforeSecond = 0
        bytesIn = 0
        bytesOut = 0
        bigReplies = 0
        errors = [:]
        for row in commands.indices { commands[row] = CommandCount() }
    }

    /// The sum of two shards' counts.
    package mutating func add(_ other: RESPMetrics) {
        connections += other.connections
        subscribers += other.subscribers
        blocked += other.blocked
        trackers += other.trackers
        trackedKeys += other.trackedKeys
        trackedItems += other.trackedItems
        trackedPrefixes += other.trackedPrefixes
        connectionsTotal &+= other.connectionsTotal
        rejectedConnections &+= other.rejectedConnections
        for reason in refusals.indices { refusals[reason] &+= other.refusals[reason] }
        moved &+= other.moved
        cut &+= other.cut
        commandsTotal &+= other.commandsTotal
        for use in commandsByUse.indices { commandsByUse[use] &+= other.commandsByUse[use] }
        publishes &+= other.publishes
        deliveries &+= other.deliveries
        batches &+= other.batches
        batchesReadOnly &+= other.batchesReadOnly
        bigReplies &+= other.bigReplies
        failedCommands &+= other.failedCommands
        slowCommands &+= other.slowCommands
        flushCommands &+= other.flushCommands
        unknownOutcomes &+= other.unknownOutcomes
        slowNormal &+= other.slowNormal
        slowSubscribers &+= other.slowSubscribers
        queryBufferOverflows &+= other.queryBufferOverflows
        protocolErrors &+= other.protocolErrors
        patternsRefused &+= other.patternsRefused
        bytesIn &+= other.bytesIn
        bytesOut &+= other.bytesOut
        largestInput = max(largestInput, other.largestInput)
        largestOutput = max(largestOutput, other.largestOutput)
        flushes &+= other.flushes
        commandsPerSecond &+= other.commandsPerSecond
        errors.merge(other.errors) { $0 &+ $1 }
        for row in commands.indices where row < other.commands.count {
            commands[row].calls &+= other.commands[row].calls
            commands[row].microseconds &+= other.commands[row].microseconds
            commands[row].rejected &+= other.commands[row].rejected
            commands[row].failed &+= other.commands[row].failed
            for bucket in commands[row].durations.indices {
                commands[row].durations[bucket] &+= other.commands[row].durations[bucket]
            }
        }
    }
}
