/// Where a systemd unit lets its node write, whatever the files' permissions are.
struct UnitSandbox {
    private var writable = ["/"]
    private var hidden: [String] = []

    /// - Parameter rows: the words of each line in the unit and its drop-ins. Without any, nothing is restricted.
    init(_ rows: [[String]] = [], node: String = "") {
        /// An empty assignment resets a list.
        func values(_ key: String) -> [String] {
            rows.filter { $0.first == key }.reduce([]) { $1.count == 1 ? [] : $0 + $1.dropFirst() }
                .map { $0.filter { $0 != "\"" }.replacing("%i", with: node) }
        }
        if ["yes", "true"].contains(values("ProtectHome").last) { hidden = ["/home", "/root"] }
        guard values("ProtectSystem").last == "strict" else { return }
        let granted = (values("ReadWritePaths") + values("BindPaths")).map { String($0.drop { $0 != "/" }) }
        writable = granted.filter { !$0.isEmpty } + values("StateDirectory").map { "/var/lib/\($0)" }
    }

    /// The line that the unit needs before its node can write to `directory`, if any.
    func missingSetting(for directory: String) -> String? {
        let path = SystemText.realPath(directory)
        func contains(_ parent: String) -> Bool {
            path.split(separator: "/").starts(with: SystemText.realPath(parent).split(separator: "/"))
        }
        if hidden.contains(where: contains) { return "ProtectHome=read-only" }
        return writable.contains(where: contains) ? nil : "ReadWritePaths=\(path)"
    }
}
