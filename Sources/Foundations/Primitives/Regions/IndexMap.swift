/// Where the commands of another cluster's log are in the local log. Both logs have the same commands in the same
/// order, but each has entries of its own between them, such as those that begin a term.
package struct IndexMap: Equatable, Sendable {
    /// Commands that are adjacent in both logs.
    private struct Run: Equatable {
        var source: LogIndex
        var local: LogIndex
        var count: UInt64
    }

    private var runs: [Run] = []

    package init() {}

    package mutating func add(source: LogIndex, local: LogIndex) {
        if let last = runs.last, last.source + last.count == source, last.local + last.count == local {
            runs[runs.count - 1].count += 1
        } else {
            runs.append(Run(source: source, local: local, count: 1))
        }
    }

    /// The local index of the first command at or after `source`.
    package func firstCommand(from source: LogIndex) -> LogIndex? {
        let row = countRuns { $0.source + $0.count <= source }
        guard row < runs.count else { return nil }
        return runs[row].local + (max(source, runs[row].source) - runs[row].source)
    }

    /// The local index that follows the last command below `source`, or 0 if no such command is known.
    package func endOfCommands(below source: LogIndex) -> LogIndex {
        let row = countRuns { $0.source < source } - 1
        return row < 0 ? 0 : runs[row].local + min(source - runs[row].source, runs[row].count)
    }

    /// Forgets the runs that end before a local index.
    package mutating func trim(below floor: LogIndex) {
        runs.removeFirst(countRuns { $0.local + $0.count < floor })
    }

    /// The same map as the other cluster sees it.
    package var inverse: IndexMap {
        var map = IndexMap()
        map.runs = runs.map { Run(source: $0.local, local: $0.source, count: $0.count) }
        return map
    }

    /// Binary search for the end of the leading runs that match.
    private func countRuns(while matches: (Run) -> Bool) -> Int {
        var (low, high) = (0, runs.count)
        while low < high {
            let middle = (low + high) / 2
            if matches(runs[middle]) { low = middle + 1 } else { high = middle }
        }
        return low
    }

    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(runs.count))
        for run in runs { writer.writeVarints(run.source, run.local, run.count) }
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        for _ in 0..<(try reader.readCount(limit: reader.remaining, "index map")) {
            runs.append(try Run(source: reader.readVarint(), local: reader.readVarint(), count: reader.readVarint()))
        }
    }
}
