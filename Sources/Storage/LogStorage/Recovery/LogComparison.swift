import LogFormat
import Primitives

/// A fingerprint of every log entry in a data directory, by group.
package struct LogFingerprints: Sendable {
    /// Identifies an entry, and is small enough to keep one for each entry of a log.
    package struct Fingerprint: Equatable, Sendable {
        package var term: Term
        package var kind: EntryKind
        package var checksum: UInt32
    }

    package struct Group: Sendable {
        package var group: GroupID
        package var first: LogIndex
        /// The commit index that the node has stored. The actual one may be higher.
        package var commit: LogIndex
        package var fingerprints: [Fingerprint]

        package var last: LogIndex { first + LogIndex(fingerprints.count) - 1 }
    }

    /// Sorted by group.
    package private(set) var groups: [Group] = []

    /// Reads everything in `directory`, which no other process may have open. Fails if anything is damaged.
    package static func read<D: Disk>(disk: D, directory root: String) throws(StorageError) -> LogFingerprints {
        do throws(DiskError) { try disk.lock(directory: root) } catch { throw StorageError(error) }
        defer { disk.unlock(directory: root) }
        let directory = DataDirectory(root: root)
        var recoverer = Recoverer(disk, directory, LogSettings())
        if let damage = try recoverer.run().report.damages.first { throw StorageError.corrupt(damage) }
        var fingerprints = LogFingerprints()
        for log in recoverer.state.groups.sorted(by: { $0.group < $1.group }) where !log.isDiscarded {
            var found = Group(group: log.group, first: log.first, commit: log.hardState.commit, fingerprints: [])
            for segment in log.segments {
                let folder = "groups/\(DataDirectory.groupName(log.group, segment.header.incarnation))"
                do throws(FileReadError) {
                    let reader = try SegmentReader(disk, path: "\(directory.root)/\(folder)/\(segment.name)")
                    for position in segment.footer.blocks.indices {
                        for entry in try reader.block(position, of: segment) {
                            // A segment may begin below the first retained entry, and may end with entries that were
                            // replaced.
                            guard entry.index == found.last + 1, entry.index <= segment.end else { continue }
                            found.fingerprints.append(Fingerprint(entry))
                        }
                    }
                } catch {
                    throw StorageError(error, "\(folder)/\(segment.name)")
                }
            }
            found.fingerprints.append(contentsOf: log.memory.map(Fingerprint.init))
            fingerprints.groups.append(found)
        }
        return fingerprints
    }
}

extension LogFingerprints.Fingerprint {
    init(_ entry: Entry) {
        self.init(term: entry.term, kind: entry.kind, checksum: CRC32C.checksum(entry.data))
    }
}

/// Compares the logs of several nodes. Replicas of a group must have the same entry at every committed index.
package struct LogComparison: Sendable {
    package struct Difference: Equatable, Sendable {
        package var group: GroupID
        package var index: LogIndex
        /// Positions of the two logs in the list that was compared.
        package var logs: [Int]
        /// Both nodes knew that this index was committed. Otherwise, at least one of them has an entry that was never
        /// acknowledged, and replaces it when it next hears from the leader.
        package var isCommitted: Bool
    }

    package private(set) var groups = 0
    /// Pairs of replicas that were compared, and the number of entries that both replicas of a pair have.
    package private(set) var pairs = 0
    package private(set) var entries = 0
    /// How many of `entries` both replicas knew to be committed.
    package private(set) var committed = 0
    /// The first difference of each pair.
    package private(set) var differences: [Difference] = []

    package var isEqual: Bool { !differences.contains(where: \.isCommitted) }

    /// Compares each log with the next one that contains the same group.
    package init(_ logs: [LogFingerprints]) {
        var last: [GroupID: (place: Int, log: LogFingerprints.Group)] = [:]
        for (place, log) in logs.enumerated() {
            for group in log.groups {
                if let other = last[group.group] {
                    compare(other.log, group, places: [other.place, place])
                } else {
                    groups += 1
                }
                last[group.group] = (place, group)
            }
        }
    }

    private mutating func compare(_ a: LogFingerprints.Group, _ b: LogFingerprints.Group, places: [Int]) {
        pairs += 1
        let from = max(a.first, b.first)
        let end = min(a.last, b.last)
        guard from <= end else { return }
        let known = min(a.commit, b.commit)
        entries += Int(end - from + 1)
        committed += known >= from ? Int(min(end, known) - from + 1) : 0
        for index in from...end where a.fingerprints[Int(index - a.first)] != b.fingerprints[Int(index - b.first)] {
            differences.append(
                Difference(group: a.group, index: index, logs: places, isCommitted: index <= known)
            )
            return
        }
    }

    /// The result as text for operators. `names` are the names of the logs.
    package func lines(_ names: [String]) -> [String] {
        var lines = differences.map { difference in
            let places = difference.logs.map { names[$0] }.joined(separator: " and ")
            let what = difference.isCommitted ? "DIFFER" : "differ in what was never committed"
            return "group \(difference.group): \(places) \(what), from entry \(difference.index) on"
        }
        let wrong = differences.count(where: \.isCommitted)
        lines.append(
            "\(groups) groups, \(pairs) pairs of replicas, \(entries) entries compared, \(committed) of them known as "
                + "committed by both: \(wrong) pairs differ, \(differences.count - wrong) in uncommitted tails"
        )
        return lines
    }
}
