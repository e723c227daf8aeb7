import Primitives
import RESP

extension Keyspace {
    static let objectHelp = [
        "ENCODING <key>",
        "    Return the kind of internal representation used in order to store the value",
        "    associated with a <key>.",
        "FREQ <key>",
        "    Return the access frequency index of the <key>. The returned integer is",
        "    proportional to the logarithm of the recent access frequency of the key.",
        "IDLETIME <key>",
        "    Return the idle time of the <key>, that is the approximated number of",
        "    seconds elapsed since the last access to the key.",
        "REFCOUNT <key>",
        "    Return the number of references of the value associated with the specified",
        "    <key>.",
    ]

    private func object(_ call: Call) -> Object? {
        slot(call.database, call[2]).map { databases[call.database].objects[$0] }
    }

    private func value(_ call: Call) -> Value? { peek(call.database, call[2]) }

    func objectEncoding(_ call: Call, _ reply: inout RESPWriter) {
        guard let value = value(call) else { return reply.null() }
        reply.bulk(value.encodingName(configuration, level: level))
    }

    func objectFrequency(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        guard let object = object(call) else { return reply.null() }
        guard configuration.maxMemoryPolicy.isLFU else {
            throw .message(
                "ERR An LFU maxmemory policy is not selected, access frequency not tracked. " + Keyspace.adjustment
            )
        }
        reply.integer(Int(frequency(of: isReading ? object.usedAt : object.loggedUse).count))
    }

    private static let adjustment =
        "Please note that when switching between policies at runtime LRU and LFU data will take some time to adjust."

    func objectIdleTime(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        guard let object = object(call) else { return reply.null() }
        if configuration.maxMemoryPolicy.isLFU {
            throw .message("ERR An LFU maxmemory policy is selected, idle time not tracked. " + Keyspace.adjustment)
        }
        reply.integer(max(0, now / 1000 - Int64(isReading ? object.usedAt : object.loggedUse)))
    }

    func objectReferences(_ call: Call, _ reply: inout RESPWriter) {
        guard let value = value(call) else { return reply.null() }
        if case .integer(0..<10000) = value,
            configuration.maxMemory == 0
                || !(configuration.maxMemoryPolicy.isLRU || configuration.maxMemoryPolicy.isLFU)
        {
            // Redis shares these numbers among all keys and reports this count, unless each key needs its own LRU or
            // LFU field.
            reply.integer(Int32.max)
        } else {
            reply.integer(1)
        }
    }

    func memoryUsage(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        var index = 3
        while index < call.count {
            guard call.isWord(index, "samples"), index + 1 < call.count, try call.integer(index + 1) >= 0 else {
                throw .syntax
            }
            index += 2
        }
        guard let slot = slot(call.database, call[2]) else { return reply.null() }
        reply.integer(databases[call.database].objects.byteCount(at: slot, costs))
    }
}

extension RESPWriter {
    /// Writes the reply to `HELP` of a command with subcommands.
    mutating func help(_ command: String, _ lines: [String]) {
        array(lines.count + 3)
        simple("\(command) <subcommand> [<arg> [value] [opt] ...]. Subcommands are:")
        for line in lines { simple(line) }
        simple("HELP" as String)
        simple("    Prints this help." as String)
    }
}
