import Glibc

/// The conditions under which a node will run: those of the packaged systemd unit, or else those of this process.
struct ServiceAccount {
    private static let unitDirectories = ["/usr/lib/systemd/system", "/etc/systemd/system"]

    /// The settings of the unit and its drop-ins. Empty unless the unit uses the configuration that is being checked.
    private var unit: [String: String] = [:]
    private(set) var sandbox = UnitSandbox()

    init(node: String, configurationPath: String) {
        let paths = ["vencejo@.service", "vencejo@\(node).service"].flatMap { name in
            ServiceAccount.unitDirectories.map { "\($0)/\(name)" }
        }
        guard let main = paths.last(where: { access($0, R_OK) == 0 }) else { return }
        var dropIns: [String: String] = [:]
        for path in paths {
            for name in SystemText.names(in: "\(path).d") where name.hasSuffix(".conf") {
                dropIns[name] = "\(path).d/\(name)"
            }
        }
        let files = [main] + dropIns.sorted { $0.key < $1.key }.map(\.value)
        let rows = files.flatMap { SystemText.rows($0, separators: "= \t") }
        let command = rows.last { $0.first == "ExecStart" } ?? []
        guard [configurationPath, SystemText.realPath(configurationPath)].contains(where: { command.contains($0) })
        else { return }
        for row in rows where row.count > 1 { unit[row[0]] = row[1] }
        sandbox = UnitSandbox(rows, node: node)
    }

    var isUnit: Bool { !unit.isEmpty }

    /// The unit's hard limit, to which a node raises its soft limit.
    var openFiles: UInt64? {
        unit["LimitNOFILE"]?.split(separator: ":").last.flatMap { $0 == "infinity" ? .max : UInt64($0) }
    }

    static var currentUser: String { getpwuid(geteuid()).map { String(cString: $0.pointee.pw_name) } ?? "\(geteuid())" }

    /// Permanently switches to the unit's user and directory, because root could read files that the node cannot.
    func assume() -> [Finding] {
        guard let user = unit["User"] else { return [] }
        let check = Check("config", "service user")
        guard let entry = (UInt32(user).map(getpwuid) ?? getpwnam(user))?.pointee else {
            return [check(.failed, "\(user) does not exist", fix: "useradd --system --user-group \(user)")]
        }
        let (uid, gid) = (entry.pw_uid, entry.pw_gid)
        guard geteuid() == uid || initgroups(user, gid) == 0 && setgid(gid) == 0 && setuid(uid) == 0 else {
            return [check(.unchecked, "cannot test the permissions of \(user)", fix: "Run `vencejo doctor` as root")]
        }
        guard let directory = unit["WorkingDirectory"], chdir(directory) != 0 else { return [] }
        return [check(.warning, "\(directory): \(ProbeError())", fix: "install -d -o \(user) -m 750 \(directory)")]
    }
}
