import Foundation
import SimulationKit

/// Runs a scenario in a process of its own, so that a failed assertion or an endless loop is a result like any other.
enum SeedProcess {
    static func run(_ scenario: Scenario) -> SimulationResult {
        // The arguments are numbers and the names of features and faults.
        let arguments = scenario.arguments.joined(separator: " ")
        let trace = "SWIFT_BACKTRACE=enable=yes,color=no,threads=crashed,images=none,registers=none,symbolicate=fast"
        guard
            let pipe = popen(
                "ulimit -t \(mostSeconds); \(trace) exec /proc/\(getpid())/exe \(arguments) --json 2>&1",
                "re"
            )
        else { fatalError("cannot start a process: \(String(cString: strerror(errno)))") }
        let output = FileHandle(fileDescriptor: fileno(pipe)).readDataToEndOfFile()
        let signal = pclose(pipe) & 0x7f
        if let result = try? JSONDecoder().decode(SimulationResult.self, from: output) { return result }
        if signal == SIGXCPU || signal == SIGKILL {
            return SimulationResult(failures: ["killed, probably after \(mostSeconds) s of CPU time"])
        }
        // An optimized precondition has no message, so the innermost frames have to stand in for it.
        let lines = String(decoding: output, as: UTF8.self).split(separator: "\n")
        let messages = lines.filter { $0.contains("Fatal error") || $0.contains(" failed") }
        let frames = lines.filter { $0.hasPrefix(" ") && $0.hasSuffix(" in simulate") }.prefix(8)
        let names = frames.map { "in " + $0.drop { $0 != "x" }.drop { $0 != " " }.dropFirst().dropLast(12) }
        return SimulationResult(failures: messages.map(String.init) + names + ["the process got signal \(signal)"])
    }

    private static let patience = 20
    private static let mostSeconds = 300

    /// Ends this process unless this is called again in time.
    static func feedWatchdog() {
        signal(SIGVTALRM) { _ in fatalError("no progress in \(SeedProcess.patience) s of CPU time: a livelock") }
        var timer = itimerval(it_interval: timeval(), it_value: timeval(tv_sec: patience, tv_usec: 0))
        setitimer(.init(ITIMER_VIRTUAL.rawValue), &timer, nil)
    }
}
