import Primitives

/// Estimates the size of any suffix of a log from occasional samples.
struct LogMeter {
    private static let sampleLimit = 256

    /// The bytes that had been applied up to each index.
    private var samples: [(index: LogIndex, bytes: Int)] = []

    mutating func note(index: LogIndex, bytes: Int) {
        if let last = samples.last, index <= last.index { return }
        if samples.count == LogMeter.sampleLimit {
            // Merging the smallest neighbors keeps the error even across the log.
            func span(_ row: Int) -> Int { samples[row + 1].bytes - samples[row - 1].bytes }
            samples.remove(at: (1..<samples.count - 1).min { span($0) < span($1) } ?? 1)
        }
        samples.append((index, bytes))
    }

    mutating func forget(below index: LogIndex) {
        while samples.count > 2, samples[1].index < index { samples.removeFirst() }
    }

    /// Entries from before the first sample are assumed to have the average size.
    func bytes(after index: LogIndex) -> Int {
        guard samples.count > 1, let last = samples.last, index < last.index else { return 0 }
        let row = samples.lastIndex { $0.index <= index }
        let (low, high) = row.map { (samples[$0], samples[$0 + 1]) } ?? (samples[0], last)
        let average = Double(high.bytes - low.bytes) / Double(high.index - low.index)
        return last.bytes - high.bytes + Int(average * Double(high.index - index))
    }
}
