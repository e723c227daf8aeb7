import FoundationEssentials

/// What all threads of a process have used, as far as the kernel reports it without privileges.
struct ProcessCosts: Equatable {
    enum Counter: String, CaseIterable {
        case processor = "CPU us"
        /// The time in which a thread was ready and had no processor.
        case queued = "run queue us"
        /// Voluntary context switches: each is a sleep from which somebody has to wake the thread.
        case wakeUps = "wake-ups"
        case preemptions
        /// The kernel counts read(2), write(2) and their variants, but neither recv(2) nor send(2).
        case reads = "read calls"
        case writes = "write calls"
        case bytesWritten = "bytes written"
        case packets
        /// TCP segments without data.
        case acknowledgements = "bare ACKs"
        case bytesSent = "bytes sent"
    }

    /// A counter that could not be read is missing.
    private(set) var values: [Counter: Double] = [:]

    init(_ values: [Counter: Double] = [:]) { self.values = values }

    /// Reads the counters of the processes. Those of TCP come from iproute2's `ss`, where it is installed.
    static func read(_ processes: [ServerProcess]) -> [ProcessCosts] {
        func text(_ path: String) -> String { (try? String(contentsOfFile: path, encoding: .utf8)) ?? "" }
        let sockets = (try? SystemTool.run("ss", "--tcp", "--info", "--processes", "--numeric", "--oneline")) ?? ""
        return processes.map { process in
            var costs = ProcessCosts()
            let tasks = "/proc/\(process.pid)/task"
            for thread in (try? FileManager.default.contentsOfDirectory(atPath: tasks)) ?? [] {
                costs.add(schedstat: text("\(tasks)/\(thread)/schedstat"), status: text("\(tasks)/\(thread)/status"))
            }
            costs.add(io: text("/proc/\(process.pid)/io"))
            costs.add(sockets: sockets, of: process.pid)
            return costs
        }
    }

    mutating func add(schedstat: String, status: String) {
        for (counter, field) in zip([Counter.processor, .queued], schedstat.split(separator: " ")) {
            add(counter, Double(field).map { $0 / 1000 })
        }
        add(.wakeUps, Self.number("voluntary_ctxt_switches:", in: status))
        add(.preemptions, Self.number("nonvoluntary_ctxt_switches:", in: status))
    }

    mutating func add(io: String) {
        for (counter, name) in [(Counter.reads, "syscr:"), (.writes, "syscw:"), (.bytesWritten, "wchar:")] {
            add(counter, Self.number(name, in: io))
        }
    }

    /// `ss` prints a line for each socket, and leaves out the counters that are zero.
    mutating func add(sockets: String, of pid: Int32) {
        for line in sockets.split(separator: "\n").map(String.init) where line.contains("pid=\(pid),") {
            let data = Self.number("data_segs_out:", in: line) ?? 0
            add(.packets, data)
            add(.acknowledgements, (Self.number("segs_out:", in: line) ?? 0) - data)
            add(.bytesSent, Self.number("bytes_sent:", in: line) ?? 0)
        }
    }

    /// Returns the number after a name, which has to begin a word: "segs_out:" is not found in "data_segs_out:".
    private static func number(_ name: String, in text: String) -> Double? {
        let words = text.utf8.split { $0 <= UInt8(ascii: " ") }
        guard let at = words.firstIndex(where: { $0.starts(with: name.utf8) }) else { return nil }
        let attached = words[at].dropFirst(name.utf8.count)
        return (attached.isEmpty ? words.dropFirst(at + 1).first : attached).flatMap { Double(Substring($0)) }
    }

    private mutating func add(_ counter: Counter, _ value: Double?) {
        if let value { values[counter, default: 0] += value }
    }

    static func - (lhs: Self, rhs: Self) -> Self {
        Self(lhs.values.merging(rhs.values.filter { lhs.values[$0.key] != nil }, uniquingKeysWith: -))
    }

    static func * (lhs: Self, factor: Double) -> Self { Self(lhs.values.mapValues { $0 * factor }) }
}
