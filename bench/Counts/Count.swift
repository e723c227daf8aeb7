/// What one operation of a row costs.
struct Count: Equatable {
    /// A count may exceed its record by this share.
    static let tolerance = 0.05
    private static let title = "For each operation"

    let work: String
    /// Without those of the timers.
    let instructions: Double
    /// With those of the timers, so this figure does not repeat, and fails no run.
    let allocations: Double
    var timerInstructions = 0.0

    static func table(of counts: [Count]) -> BenchmarkReport.Detail {
        BenchmarkReport.Detail(
            title: title,
            columns: ["work", "instructions", "allocations", "instructions in timers"],
            rows: counts.map {
                let allocations = ($0.allocations * 10).rounded() / 10
                return [$0.work, "\(Int($0.instructions))", "\(allocations)", "\(Int($0.timerInstructions))"]
            }
        )
    }

    /// Reads what `table` has written.
    static func all(in report: BenchmarkReport) -> [Count] {
        (report.details.first { $0.title == title }?.rows ?? []).compactMap { row in
            guard row.count >= 3, let instructions = Double(row[1]), let allocations = Double(row[2]) else {
                return nil
            }
            return Count(work: row[0], instructions: instructions, allocations: allocations)
        }
    }

    /// Says where this count has risen too far.
    func breaches(of records: [Count]) -> [String] {
        guard let record = records.first(where: { $0.work == work }) else { return ["\(work) has no record"] }
        guard instructions > record.instructions * (1 + Self.tolerance) else { return [] }
        return ["\(work): \(format(instructions)) instructions, but \(format(record.instructions)) on record"]
    }
}

extension Count {
    init(work: String, _ profile: CallgrindProfile, operations: Int) {
        self.init(
            work: work,
            instructions: (profile.instructions - profile.timerInstructions) / Double(operations),
            allocations: profile.allocations / Double(operations),
            timerInstructions: profile.timerInstructions / Double(operations)
        )
    }
}
