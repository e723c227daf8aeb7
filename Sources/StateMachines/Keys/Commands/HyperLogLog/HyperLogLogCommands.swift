import Primitives
import RESP

/// Cardinality estimation. Source: https://redis.io/docs/latest/commands/?group=hyperloglog
enum HyperLogLogCommands {
    static var commands: [Command] {
        [
            Command(
                "pfadd",
                group: .hyperLogLog,
                since: "2.8.9",
                arity: -2,
                flags: [.write, .denyoom, .fast],
                keys: [.key([.rw, .insert])],
                summary: "Adds elements to a HyperLogLog.",
                level: FeatureLevel.hyperLogLog
            ) { (keys, call, reply) throws(CommandError) in try keys.pfadd(call, &reply) },
            Command(
                "pfcount",
                group: .hyperLogLog,
                since: "2.8.9",
                arity: -2,
                flags: [.readonly],
                keys: [
                    .keys(
                        [.rw, .access],
                        notes: "RW because it may change the internal representation of the key, and propagate to "
                            + "replicas"
                    )
                ],
                summary: "Estimates how many different elements some HyperLogLogs have together.",
                level: FeatureLevel.hyperLogLog,
                isLogged: true
            ) { (keys, call, reply) throws(CommandError) in try keys.pfcount(call, &reply) },
            Command(
                "pfdebug",
                group: .hyperLogLog,
                since: "2.8.9",
                arity: 3,
                flags: [.write, .denyoom, .admin],
                keys: [.key([.rw, .access], at: 2)],
                summary: "Shows or converts the encoding of a HyperLogLog.",
                level: FeatureLevel.hyperLogLog
            ) { (keys, call, reply) throws(CommandError) in try keys.pfdebug(call, &reply) },
            Command(
                "pfmerge",
                group: .hyperLogLog,
                since: "2.8.9",
                arity: -2,
                flags: [.write, .denyoom],
                keys: [.key([.rw, .access, .insert]), .keys([.ro, .access], at: 2)],
                summary: "Adds all elements of some HyperLogLogs to the first one.",
                level: FeatureLevel.hyperLogLog
            ) { (keys, call, reply) throws(CommandError) in try keys.pfmerge(call, &reply) },
            Command(
                "pfselftest",
                group: .hyperLogLog,
                since: "2.8.9",
                arity: 1,
                flags: [.admin],
                summary: "Tests the estimates and encodings of HyperLogLogs.",
                level: FeatureLevel.hyperLogLog
            ) { (keys, _, reply) throws(CommandError) in try keys.pfselftest(&reply) },
        ]
    }
}

extension Keyspace {
    /// Returns the HyperLogLog at a live key without counting a hit or a miss, or nil if the key is missing.
    private func peekHyperLogLog(_ database: Int, _ key: some ByteString) throws(CommandError) -> HyperLogLog? {
        try peek(database, key).map { (value) throws(CommandError) in try HyperLogLog(value) }
    }

    /// The same for commands that read, which count a hit or a miss.
    private mutating func lookUpHyperLogLog(_ database: Int, _ key: some ByteString) throws(CommandError)
        -> HyperLogLog?
    {
        try lookUp(database, key).map { (value) throws(CommandError) in try HyperLogLog(value) }
    }

    /// Changes the HyperLogLog at `key` in place. A missing key begins as an empty one. The caller has checked the
    /// type, and calls `touch` if something has changed. What was changed before an error stays, as in Redis.
    private mutating func editHyperLogLog<R>(
        _ database: Int,
        _ key: some ByteString,
        _ body: (inout HyperLogLog) throws(CommandError) -> R
    ) throws(CommandError) -> R {
        let result = editString(database, key, touching: false) { bytes -> Result<R, CommandError> in
            // The bytes must have no second reference, so that they change in place.
            var held: [UInt8] = []
            swap(&held, &bytes)
            var sketch = held.isEmpty ? HyperLogLog() : HyperLogLog(known: consume held)
            defer { bytes = sketch.bytes }
            do throws(CommandError) {
                return .success(try body(&sketch))
            } catch {
                return .failure(error)
            }
        }
        return try result.get()
    }

    fileprivate mutating func pfadd(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let (database, key) = (call.database, call[1])
        var isChanged = try peekHyperLogLog(database, key) == nil
        let sparseMax = configuration.hllSparseMaxBytes
        defer { if isChanged { touch(database, key) } }
        try editHyperLogLog(database, key) { (sketch) throws(CommandError) in
            if isChanged { sketch.forgetCount() }
            for element in call.arguments[2...] where try sketch.add(element, sparseMax: sparseMax) { isChanged = true }
        }
        if isChanged { notify(.string, "pfadd", database, key) }
        reply.integer(isChanged ? 1 : 0)
    }

    fileprivate mutating func pfcount(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let (database, key) = (call.database, call[1])
        guard call.count == 2 else {
            var registers = [UInt8](repeating: 0, count: HyperLogLog.registerCount)
            for key in call.arguments[1...] { try lookUpHyperLogLog(database, key)?.merge(into: &registers) }
            return reply.integer(HyperLogLog.count(registers))
        }
        guard let known = try lookUpHyperLogLog(database, key).map(\.knownCount) else { return reply.integer(0) }
        if let known { return reply.integer(known) }
        reply.integer(try editHyperLogLog(database, key) { (sketch) throws(CommandError) in try sketch.count() })
        touch(database, key)
    }

    /// The result is dense if one of the inputs is.
    fileprivate mutating func pfmerge(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        var registers = [UInt8](repeating: 0, count: HyperLogLog.registerCount)
        var isDense = false
        for key in call.arguments[1...] {
            guard let source = try lookUpHyperLogLog(call.database, key) else { continue }
            try source.merge(into: &registers)
            if source.encoding == .dense { isDense = true }
        }
        let sparseMax = configuration.hllSparseMaxBytes
        try editHyperLogLog(call.database, call[1]) { (sketch) throws(CommandError) in
            if isDense { try sketch.makeDense() }
            for (index, value) in registers.enumerated() where value > 0 {
                _ = try sketch.raise(index, to: value, sparseMax: sparseMax)
            }
            sketch.forgetCount()
        }
        touch(call.database, call[1])
        notify(.string, "pfadd", call.database, call[1])
        reply.ok()
    }

    // MARK: Tests

    /// PFDEBUG GETREG|DECODE|ENCODING|TODENSE key
    fileprivate mutating func pfdebug(_ call: Call, _ reply: inout RESPWriter) throws(CommandError) {
        let (database, key) = (call.database, call[2])
        guard let encoding = try peekHyperLogLog(database, key)?.encoding else {
            throw .message("ERR The specified key does not exist")
        }
        if call.isWord(1, "getreg") {
            let registers = try editHyperLogLog(database, key) { (sketch) throws(CommandError) in
                try sketch.makeDense()
                return try sketch.registers
            }
            reply.array(registers.count)
            for register in registers { reply.integer(register) }
        } else if call.isWord(1, "decode") {
            guard encoding == .sparse else { throw .message("ERR HLL encoding is not sparse") }
            reply.bulk(try peekHyperLogLog(database, key)?.runText ?? "")
        } else if call.isWord(1, "encoding") {
            reply.simple(encoding == .sparse ? "sparse" : "dense")
        } else if call.isWord(1, "todense") {
            try editHyperLogLog(database, key) { (sketch) throws(CommandError) in try sketch.makeDense() }
            reply.integer(encoding == .sparse ? 1 : 0)
        } else {
            throw .message("ERR Unknown PFDEBUG subcommand '\(String(decoding: call[1], as: UTF8.self))'")
        }
    }

    /// Adds up to 100,000 elements to a sparse and a dense HyperLogLog and compares the estimates. Redis adds a hundred
    /// times as many, which would block the key partition for too long.
    fileprivate mutating func pfselftest(_ reply: inout RESPWriter) throws(CommandError) {
        var dense = HyperLogLog()
        try dense.makeDense()
        var sparse = HyperLogLog()
        let seed = random.next()
        var checkpoint: UInt64 = 1
        for number in 1...100_000 as ClosedRange<UInt64> {
            let element = withUnsafeBytes(of: (number ^ seed).littleEndian) { [UInt8]($0) }
            _ = try dense.add(element, sparseMax: 0)
            _ = try sparse.add(element, sparseMax: configuration.hllSparseMaxBytes)
            guard number == checkpoint else { continue }
            if Int64(number) < configuration.hllSparseMaxBytes / 2, sparse.encoding != .sparse {
                throw .message("ERR TESTFAILED sparse encoding not used")
            }
            let estimate = try dense.count()
            guard try sparse.count() == estimate else { throw .message("ERR TESTFAILED dense/sparse disagree") }
            // Six times the standard error, which is 1.04 divided by the root of the number of registers.
            let errorMax = number == 10 ? 1 : (Double(number) * 6 * 1.04 / 128).rounded(.up)
            let error = Double((estimate - Int64(number)).magnitude)
            guard error <= errorMax else {
                throw .message("ERR TESTFAILED Too big error. card:\(number) abserr:\(UInt64(error))")
            }
            checkpoint *= 10
        }
        reply.ok()
    }
}

extension HyperLogLog {
    fileprivate init(_ value: Value) throws(CommandError) {
        switch value {
        case .string(let bytes): try self.init(bytes)
        case .integer: throw HyperLogLog.wrongType
        default: throw .wrongType
        }
    }
}
