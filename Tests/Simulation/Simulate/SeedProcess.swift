import Foundation
import SimulationKit

/// Runs a scenario in a process of its own, so that a failed assertion or an endless loop is a result like any other.
enum SeedProcess {
    static func run(_ scenario: Scenario) -> SimulationResult {
        // The arguments are numbers and the names of features and faults.
        let arguments = scenario.arguments.joined(separator: " ")
        guard let pipe = popen("SWIFT_BACKTRACE=enable=no exec /proc/\(getpid())/exe \(arguments) --json 2>&1", "re")
        else { fatalError("cannot start a process: \(String(cString: strerror(errno)))") }
        let output = FileHandle(fileDescriptor: fileno(pipe)).readDataToEndOfFile()
        let signal = pclose(pipe) & 0x7f
        if let result = try? JSONDecoder().decode(SimulationResult.self, from: output) { return result }
        if signal == SIGVTALRM {
            return SimulationResult(failures: ["no progress in \(patience) s of CPU time: a livelock"])
        }
        let lines = String(decoding: output, as: UTF8.self).split(separator: "\n").prefix(3).map(String.init)
        return SimulationResult(failures: lines + ["the process has ended with signal \(signal)"])
    }

    private static let patience = 20

    /// The kernel ends this process unless this is called again in time.
    static func feedWatchdog() {
        var timer = itimerval(it_interval: timeval(), it_value: timeval(tv_sec: patience, tv_usec: 0))
        setitimer(.init(ITIMER_VIRTUAL.rawValue), &timer, nil)
    }
}
