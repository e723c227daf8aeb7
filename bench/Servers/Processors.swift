import FoundationEssentials

/// The load of the machine's processors, including other processes.
enum Processors {
    /// Returns when the processors have been almost idle for 100 ms, or after `seconds`.
    static func awaitRest(seconds: Double) {
        let deadline = Clock.now() + UInt64(seconds * 1e9)
        var before = busyTicks()
        while Clock.now() < deadline {
            Clock.sleep(milliseconds: 100)
            let now = busyTicks()
            // At most one tick of the ten that each processor has in this time.
            if now - before <= 1 { return }
            before = now
        }
    }

    /// Returns the time that all processors have spent on processes and interrupts since boot, in ticks of 10 ms
    /// (`/proc/stat`: user, nice, system, irq, softirq).
    static func busyTicks() -> UInt64 { ticks(inFields: [0, 1, 2, 5, 6]) }

    /// The same for the time in which a hypervisor has kept them waiting.
    static func stolenTicks() -> UInt64 { ticks(inFields: [7]) }

    private static func ticks(inFields wanted: [Int]) -> UInt64 {
        guard let text = try? String(contentsOfFile: "/proc/stat", encoding: .utf8),
            let line = text.split(separator: "\n").first
        else { return 0 }
        let fields = line.split(separator: " ").dropFirst().map { UInt64($0) ?? 0 }
        return wanted.filter(fields.indices.contains).reduce(0) { $0 + fields[$1] }
    }
}
