import CommandKit
import EventLoops
import Glibc
import JSON
import LogStorage

/// A file in Prometheus's text format that says how the last backup or drill went, for operators to alert on.
///
/// The command writes the file, not a node: only the command knows whether the backup was stored, and an unreachable
/// node would never learn of the failure. Reachable nodes also keep a `BackupHistory`.
package struct BackupMetrics {
    /// The kind of job. It is part of the metric names.
    package enum Job: String {
        case backup, drill
    }

    /// What a successful run has measured.
    package struct Figure {
        var name: String
        var help: String
        var value: Double

        package init(name: String, help: String, value: Double) {
            self.name = name
            self.help = help
            self.value = value
        }
    }

    private static let largestFile = 64 << 10

    let path: String
    let job: Job
    let cluster: String

    package init(path: String, job: Job, cluster: String) { (self.path, self.job, self.cluster) = (path, job, cluster) }

    private var prefix: String { "vencejo_\(job.rawValue)_" }

    /// Returns false if the file cannot be written.
    package func noteSuccess(_ figures: [Figure]) -> Bool {
        write(outcome(hasFailed: false) + lines(success(at: BackupMetrics.now)) + figures.flatMap(lines))
    }

    /// Preserves the metrics of the last success, which another process may have written.
    package func noteFailure() {
        let bytes = (try? PosixDisk().contents(of: path, limit: BackupMetrics.largestFile)) ?? []
        let former = String(decoding: bytes, as: UTF8.self).split(separator: "\n").map(String.init).filter { line in
            let name = line.split(separator: " ").dropFirst(line.hasPrefix("#") ? 2 : 0).first ?? ""
            return name.hasPrefix(prefix) && !name.hasPrefix(prefix + "last_run_")
        }
        // With 0, an alert on the age also fires if there has never been a success.
        _ = write(outcome(hasFailed: true) + (former.isEmpty ? lines(success(at: 0)) : former))
    }

    private static var now: Double { Double(WallClock.now() / 1000) }

    private func success(at time: Double) -> Figure {
        Figure(name: "last_success_timestamp_seconds", help: "When the last good \(job) ended.", value: time)
    }

    private func outcome(hasFailed: Bool) -> [String] {
        [
            Figure(name: "last_run_failed", help: "1 if the last \(job) failed.", value: hasFailed ? 1 : 0),
            Figure(name: "last_run_timestamp_seconds", help: "When the last \(job) ended.", value: BackupMetrics.now),
        ].flatMap(lines)
    }

    private func lines(_ figure: Figure) -> [String] {
        let name = prefix + figure.name
        let value = Int(exactly: figure.value).map { "\($0)" } ?? "\(figure.value)"
        return [
            "# HELP \(name) \(figure.help)", "# TYPE \(name) gauge",
            "\(name){cluster=\(json: cluster)} \(value)",
        ]
    }

    /// Replaces the file atomically, so that a collector never reads half of it.
    private func write(_ lines: [String]) -> Bool {
        let bytes = Array((lines.joined(separator: "\n") + "\n").utf8)
        let partial = path + ".partial"
        // World-readable, because the collector runs as another user.
        let descriptor = open(partial, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o644)
        defer { if descriptor >= 0 { close(descriptor) } }
        if descriptor >= 0, Glibc.write(descriptor, bytes, bytes.count) == bytes.count, rename(partial, path) == 0 {
            return true
        }
        Output.error("vencejo: --metrics-file \(BackupFailure(path, errno)). Use a file that this user can replace")
        unlink(partial)
        return false
    }
}
