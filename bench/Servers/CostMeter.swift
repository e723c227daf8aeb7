/// Measures what a node spends on some work, in CPU time, or in instructions under valgrind.
struct CostMeter {
    private let callgrind: Callgrind?

    init(countsInstructions: Bool, in workspace: Workspace) throws {
        callgrind = countsInstructions ? try Callgrind(in: workspace) : nil
    }

    /// For `VencejoCluster.Place`. The node does not poll, because that would count as work.
    var launcher: [String] { callgrind?.launcher ?? ["/usr/bin/env", "VENCEJO_CLUSTER_BUSY_POLLING=false"] }

    var unit: String { callgrind == nil ? "µs" : "instructions" }

    func cost(to server: ServerProcess, of work: () throws -> Void) throws -> Double {
        guard let callgrind else {
            let meter = ProcessorMeter([server])
            try work()
            return meter.microseconds
        }
        try callgrind.begin([server])
        return try callgrind.profile([server], of: work).instructions
    }
}
