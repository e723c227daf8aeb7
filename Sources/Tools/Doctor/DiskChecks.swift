import ClusterConfiguration
import CommandKit
import EventLoops
import Glibc
import NodeData
import Primitives

/// Measures the file system of a data directory, without creating the directory or touching its files.
enum DiskChecks {
    static func findings(_ configuration: ClusterConfiguration, dataDirectory: String, sandbox: UnitSandbox)
        -> [Finding]
    {
        let check = Check("disk", "data_dir")
        let place = DataPlace(dataDirectory)
        let directory = place.existing
        var path = Array("\(directory)/.doctor-XXXXXX".utf8CString)
        let file = mkstemp(&path)
        guard file >= 0 else {
            let error = ProbeError()
            let failure = check(.failed, "cannot write to \(directory): \(error)", fix: place.fix(for: error.code))
            return [
                missingVolume(place) ?? failure, Check("disk", "sync")(.unchecked, "needs a writable data_dir"),
            ]
        }
        unlink(path)
        defer { close(file) }
        var location = missingData(in: dataDirectory, configuration) ?? fileSystem(mountType(file), directory)
        if let missing = missingVolume(place) {
            location = missing
        } else if let setting = sandbox.missingSetting(for: directory) {
            let fix = "Run `systemctl edit vencejo@.service`, and add \(setting) under [Service]"
            location = check(.failed, "the systemd unit may not write to \(directory)", fix: fix)
        } else if let path = forbiddenFile(in: dataDirectory) {
            location = check(.failed, "cannot write to \(path)", fix: place.fix(for: EACCES))
        }
        return [location, space(directory, configuration.log.minFreeDisk), measureSyncs(file)]
    }

    private static func missingVolume(_ place: DataPlace) -> Finding? {
        guard let point = place.unmountedPoint else { return nil }
        let detail = "/etc/fstab has a volume for \(point), which is not mounted"
        return Check("disk", "data_dir")(.failed, detail, fix: "mount \(point)")
    }

    /// Finds an empty directory on which the node would refuse to start.
    private static func missingData(in path: String, _ configuration: ClusterConfiguration) -> Finding? {
        guard let directory = VacantDirectory(path) else { return nil }
        do {
            try directory.check(configuration, join: directory.seeds)
            return nil
        } catch {
            let fix = "Mount the node's volume, or correct data_dir. If the node or its disk is new, run `vencejo join`"
            return Check("disk", "data_dir")(.warning, "\(path) has no data, although cluster.id is set", fix: fix)
        }
    }

    /// Finds what root leaves behind when it restores, copies or runs a node.
    private static func forbiddenFile(in directory: String, depth: Int = 3) -> String? {
        for name in SystemText.names(in: directory) where name != "lost+found" && !name.hasPrefix(".") {
            let path = "\(directory)/\(name)"
            if access(path, R_OK | W_OK) != 0, errno == EACCES { return path }
            if depth > 1, let inner = forbiddenFile(in: path, depth: depth - 1) { return inner }
        }
        return nil
    }

    static func fileSystem(_ type: String?, _ directory: String) -> Finding {
        let check = Check("disk", "data_dir")
        guard let type else { return check(.unchecked, "\(directory) is writable, but its file system is unknown") }
        let detail = "\(directory) is on \(type)"
        let fix = "Put data_dir on a persistent block device"
        switch type.prefix(while: { $0 != "." }) {
        case "tmpfs", "ramfs": return check(.failed, "\(detail), which a reboot erases", fix: fix)
        case "overlay": return check(.warning, "\(detail), which is deleted with its container", fix: fix)
        case "nfs", "nfs4", "cifs", "smb3", "9p", "fuse":
            return check(.warning, "\(detail), whose syncs and locks may be unreliable", fix: fix)
        default: return check(.ok, "\(detail), and writable")
        }
    }

    static func syncs(_ times: [Interval]) -> Finding {
        let times = times.sorted()
        let median = times[times.count / 2]
        let slowest = times[times.count - 1]
        let isSlow = median > .milliseconds(10) || slowest > .milliseconds(250)
        return Check("disk", "sync")(
            median > .milliseconds(100) ? .failed : isSlow ? .warning : .ok,
            "median \(median.preciseText), slowest \(slowest.preciseText) of \(times.count) syncs",
            fix: "Every guaranteed publish waits for a sync. Give data_dir its own SSD, or more IOPS"
        )
    }

    private static func measureSyncs(_ file: Int32) -> Finding {
        let block = (0..<512).map { _ in UInt64.random(in: 0 ... .max) }
        let size = block.count * 8
        let count = 200
        let deadline = MonotonicClock.now() + .seconds(2)
        // As in the log. If this fails for lack of space, so do the writes.
        posix_fallocate(file, 0, size * count)
        var times: [Interval] = []
        repeat {
            let start = MonotonicClock.now()
            guard write(file, block, size) == size, fdatasync(file) == 0 else {
                return Check("disk", "sync")(.failed, "\(ProbeError())", fix: "Check `df` and `dmesg`")
            }
            times.append(MonotonicClock.now() - start)
        } while times.count < count && MonotonicClock.now() < deadline
        return syncs(times)
    }

    private static func space(_ directory: String, _ minimum: Int) -> Finding {
        let check = Check("disk", "space")
        guard let space = DiskSpace.read(directory) else { return check(.unchecked, "\(ProbeError())") }
        if let inodes = space.freeInodes?.count, inodes < 1000 {
            return check(.failed, "only \(inodes) inodes are free", fix: DataPlace.inodesFix)
        }
        let free = Int(clamping: space.freeBytes)
        return check(
            free <= minimum ? .failed : free < minimum + 1 << 30 ? .warning : .ok,
            "\(SizeText.short(free)) free; log.min_free_disk is \(SizeText.short(minimum))",
            fix: "Free up space, or enlarge the disk"
        )
    }

    private static func mountType(_ file: Int32) -> String? {
        let mount = SystemText.rows("/proc/self/fdinfo/\(file)").first { $0.first == "mnt_id:" }?.last
        let row = SystemText.rows("/proc/self/mountinfo").first { $0.first == mount }
        return row?.drop { $0 != "-" }.dropFirst().first
    }
}
