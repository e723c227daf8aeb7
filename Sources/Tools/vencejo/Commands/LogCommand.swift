import ArgumentParser
import CommandKit
import Glibc
import JSON
import LogStorage

/// `vencejo log`.
struct LogCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "log",
        abstract: "Check, repair and compare the logs on disk.",
        subcommands: [Check.self, Compare.self]
    )

    /// `vencejo log check`.
    struct Check: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "check",
            abstract: "Scan a data directory and report damaged and lost data.",
            discussion: """
                The node must not be running. Exit codes: 0 all good, 1 damage, 2 not a data directory, in use, or \
                unreadable.
                """
        )

        @Argument(help: "The node's data directory.")
        var directory: String

        @Flag(name: .long, help: "Truncate a torn tail, which was never acknowledged. Changes nothing else.")
        var repair = false

        @Flag(name: .long, help: "Print a JSON object.")
        var json = false

        func run() async throws {
            let disk = PosixDisk()
            // Checked first, because the lock file would be created even in a directory that is not a node's.
            guard let names = try? disk.list(directory), names.contains("wal"), names.contains("meta") else {
                Output.error("vencejo: \(directory) is not a data directory: it has no wal and meta")
                throw ExitCode(2)
            }
            let report: CheckReport
            do throws(StorageError) {
                report = try LogCheck.run(disk: disk, directory: directory, repair: repair)
            } catch {
                Output.error("vencejo: \(directory): \(error)")
                if case .locked = error {
                    Output.error("Stop the node first: the check needs exclusive access to the directory.")
                }
                throw ExitCode(2)
            }
            guard report.groups.isEmpty || access(directory + "/meta/identity", F_OK) == 0 else {
                Output.error("vencejo: \(directory) has a log, but no meta/identity, so no node can start on it")
                throw ExitCode(1)
            }
            if json {
                Output.line(Self.json(report))
            } else {
                for line in report.lines { Output.line(line) }
            }
            let isGood = report.isClean || (report.damages.isEmpty && !report.needsPeers && !report.repairs.isEmpty)
            if !isGood { throw ExitCode(1) }
        }

        private static func json(_ report: CheckReport) -> String {
            let groups = report.groups.map { group in
                """
                {"group":\(json: "\(group.group)"),"incarnation":\(group.incarnation),\
                "first":\(group.firstIndex),"last":\(group.lastIndex),"snapshot":\(group.snapshotIndex),\
                "faulty":\(group.isFaulty)}
                """
            }
            let tail = report.recovery.tornTail.map { "\($0)" }
            return """
                {"clean":\(report.isClean),"needs_peers":\(report.needsPeers),"files":\(report.recovery.files),\
                "records":\(report.recovery.records),"segments":\(report.segments),"blocks":\(report.blocks),\
                "entries":\(report.entries),"snapshots":\(report.snapshots),"bytes":\(report.bytes),\
                "torn_tail":\(json: tail),"damages":\(json: report.damages.map { "\($0)" }),\
                "repairs":\(json: report.repairs),"groups":[\(groups.joined(separator: ","))]}
                """
        }
    }

    /// `vencejo log compare`.
    struct Compare: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "compare",
            abstract: "Compare the logs of several nodes, entry by entry.",
            discussion: """
                Replicas of a partition must have the same entry at every committed index. The nodes must not be \
                running. Exit codes: 0 nothing committed differs, 1 something does, 2 a directory cannot be read.
                """
        )

        @Argument(help: "The nodes' data directories.")
        var directories: [String]

        func validate() throws {
            guard directories.count > 1 else { throw ValidationError("name at least two directories") }
        }

        func run() async throws {
            var logs: [LogFingerprints] = []
            for directory in directories {
                let names = try? PosixDisk().list(directory)
                guard let names, names.contains("wal"), names.contains("meta") else {
                    Output.error("vencejo: \(directory) is not a data directory: it has no wal and meta")
                    throw ExitCode(2)
                }
                do throws(StorageError) {
                    logs.append(try LogFingerprints.read(disk: PosixDisk(), directory: directory))
                } catch {
                    Output.error("vencejo: \(directory): \(error)")
                    throw ExitCode(2)
                }
            }
            let comparison = LogComparison(logs)
            for line in comparison.lines(directories) { Output.line(line) }
            if !comparison.isEqual { throw ExitCode(1) }
        }
    }
}
