import Primitives

/// The scripts that EVALSHA finds, and the clock that scripts see. This is replicated state.
///
/// Clients expect to lose scripts: after `NOSCRIPT` they send the full source. Those that were added by EVAL are
/// therefore evicted, the least recently used first. Those that were added by SCRIPT LOAD stay until SCRIPT FLUSH, as
/// in Redis.
struct ScriptCache: Sendable {
    /// The maximum number of scripts cached by EVAL, as in Redis 7.4.
    static let evictableMax = 500
    /// The size limit for all scripts together.
    static let bytesMax = 16 << 20

    /// A script's size plus a fixed overhead, so that the number of small scripts is bounded too.
    private static func cost(_ source: [UInt8]) -> Int { source.count + 1024 }

    private struct Row: Sendable {
        var source: [UInt8]
        /// True if it was added by SCRIPT LOAD.
        var isLoaded: Bool
        /// Larger than that of all rows that were used earlier.
        var lastUse: UInt64
    }

    private var rows: [SHA1: Row] = [:]
    private var uses: UInt64 = 0
    private(set) var byteCount = 0
    private var loadedBytes = 0
    private var passingCount = 0
    /// The last answer to TIME, in microseconds since 1970.
    private var lastTime: Int64 = 0

    var count: Int { rows.count }
    /// True if no script has left anything here. Snapshots then omit it.
    var isUntouched: Bool { rows.isEmpty && lastTime == 0 }

    func contains(_ digest: SHA1) -> Bool { rows[digest] != nil }

    /// Returns the text of a script. A use outside of the log is not noted, because the other replicas do not see it.
    mutating func source(of digest: SHA1, isReading: Bool) -> [UInt8]? {
        guard let place = rows.index(forKey: digest) else { return nil }
        if !isReading {
            uses += 1
            rows.values[place].lastUse = uses
        }
        return rows.values[place].source
    }

    /// Adds a script. Returns false if there is no space for it.
    @discardableResult
    mutating func add(_ digest: SHA1, _ source: [UInt8], isLoaded: Bool) -> Bool {
        uses += 1
        if let row = rows[digest] {
            rows[digest]?.lastUse = uses
            if isLoaded, !row.isLoaded {
                guard loadedBytes + ScriptCache.cost(source) <= ScriptCache.bytesMax else { return false }
                rows[digest]?.isLoaded = true
                loadedBytes += ScriptCache.cost(source)
                passingCount -= 1
            }
            return true
        }
        let cost = ScriptCache.cost(source)
        guard loadedBytes + cost <= ScriptCache.bytesMax else { return false }
        rows[digest] = Row(source: source, isLoaded: isLoaded, lastUse: uses)
        byteCount += cost
        if isLoaded { loadedBytes += cost } else { passingCount += 1 }
        while passingCount > ScriptCache.evictableMax || byteCount > ScriptCache.bytesMax { forgetOldest() }
        return true
    }

    /// Adds the scripts of another partition, and moves the clock past its own.
    mutating func merge(_ other: ScriptCache) {
        lastTime = max(lastTime, other.lastTime)
        for (digest, row) in other.rows.sorted(by: { $0.value.lastUse < $1.value.lastUse }) {
            add(digest, row.source, isLoaded: row.isLoaded)
        }
    }

    private mutating func forgetOldest() {
        let oldest = rows.lazy.filter { !$0.value.isLoaded }.min { $0.value.lastUse < $1.value.lastUse }
        guard let oldest else { preconditionFailure("loaded scripts alone exceed the limit") }
        rows[oldest.key] = nil
        byteCount -= ScriptCache.cost(oldest.value.source)
        passingCount -= 1
    }

    mutating func removeAll() {
        let time = lastTime
        self = ScriptCache()
        lastTime = time
    }

    // MARK: Time

    /// Returns the time for one run, in microseconds. `now` is in milliseconds. No two logged runs get the same time,
    /// because rate limiters use it as a unique event id.
    mutating func time(_ now: Int64, isReading: Bool) -> Int64 {
        let time = now.multipliedReportingOverflow(by: 1000)
        let wanted = time.overflow ? Int64.max - 1 : time.partialValue
        if isReading { return wanted }
        lastTime = max(wanted, lastTime + 1)
        return lastTime
    }

    // MARK: Snapshot

    /// The order of the rows says when they were last used.
    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(bitPattern: lastTime))
        writer.writeVarint(UInt64(rows.count))
        for row in rows.values.sorted(by: { $0.lastUse < $1.lastUse }) {
            writer.write(UInt8(row.isLoaded ? 1 : 0))
            writer.writeBytes(row.source)
        }
    }

    init() {}

    init(from reader: inout ByteReader) throws(DecodeError) {
        lastTime = Int64(bitPattern: try reader.readVarint())
        for _ in 0..<(try reader.readCount(limit: reader.remaining, "scripts")) {
            let isLoaded = try reader.readByte() != 0
            let source = try reader.readBytes(limit: ScriptCache.bytesMax, "script")
            guard add(SHA1(source), source, isLoaded: isLoaded) else { throw .malformed("scripts") }
        }
    }
}
