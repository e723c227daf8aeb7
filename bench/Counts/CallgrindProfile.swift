/// The totals of a profile that callgrind has written.
///
/// Source: Valgrind's manual, "Callgrind Format Specification".
struct CallgrindProfile: Equatable {
    private(set) var instructions = 0.0
    /// The part of `instructions` in a node's periodic work, which runs far more often per operation under valgrind.
    private(set) var timerInstructions = 0.0
    private(set) var allocations = 0.0

    /// Parts of the symbols of the shards' ticks, of the threads that run background tasks, and of Redis's tick.
    private static let timers = ["6TickerC4beat", "_dispatch_worker_thread", "serverCron"]
    private static let allocators: Set<Substring> = ["malloc", "calloc", "realloc", "posix_memalign", "aligned_alloc"]

    init() {}

    init(_ text: String) {
        // A function's name is given once, and from then on only its number.
        var names: [Substring: Substring] = [:]
        func name(_ reference: Substring) -> Substring {
            let parts = reference.split(separator: " ", maxSplits: 1)
            if parts.count == 2 { names[parts[0]] = parts[1] }
            return parts.first.flatMap { names[$0] } ?? ""
        }
        var inclusive: [Substring: Double] = [:]
        var (function, callee, isCall): (Substring, Substring, Bool) = ("", "", false)
        for line in text.utf8.split(separator: UInt8(ascii: "\n")).map(Substring.init) {
            if line.hasPrefix("fn=") {
                function = name(line.dropFirst(3))
            } else if line.hasPrefix("cfn=") {
                callee = name(line.dropFirst(4))
            } else if line.hasPrefix("calls=") {
                isCall = true
                guard Self.allocators.contains(callee), !Self.allocators.contains(function) else { continue }
                allocations += Double(line.dropFirst(6).prefix { $0 != " " }) ?? 0
            } else if let first = line.utf8.first, "0123456789+-*".utf8.contains(first) {
                // After a call, the cost is that of the callee, which has its own lines too.
                let cost = Double(Substring(line.utf8.drop { $0 != UInt8(ascii: " ") }.dropFirst())) ?? 0
                inclusive[function, default: 0] += cost
                if !exchange(&isCall, with: false) { instructions += cost }
            }
        }
        for timer in Self.timers { timerInstructions += inclusive.filter { $0.key.contains(timer) }.values.max() ?? 0 }
    }

    mutating func add(_ other: CallgrindProfile) {
        instructions += other.instructions
        timerInstructions += other.timerInstructions
        allocations += other.allocations
    }
}
