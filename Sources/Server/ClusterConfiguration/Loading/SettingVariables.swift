import TOML

/// The `VENCEJO_…` variables of the environment that are meant for settings. Each setting asks for its variable, and
/// those that are left over are reported as misspelt.
struct SettingVariables {
    /// The name of the environment in messages.
    static let source = "environment"
    private static let prefix = "VENCEJO_"
    private static let fileSuffix = "_FILE"

    /// The name of the node that this process runs, if the environment has one.
    let ownNode: String?
    /// See `ClusterConfiguration.variableTargets`.
    var targets: [String: String] = [:]
    private var unread: [String: String]

    init(_ environment: [String: String]) {
        let injected = OrchestratorVariables(environment)
        ownNode = environment["VENCEJO_NODE"]
        unread = environment.filter { name, _ in
            name.hasPrefix(SettingVariables.prefix) && !ClusterConfiguration.reservedVariables.contains(name)
                && !injected.contains(name)
        }
        // Kubernetes passes a label that a pod does not have as an empty string.
        if unread["VENCEJO_NODE_ZONE"] == "" { unread["VENCEJO_NODE_ZONE"] = nil }
    }

    /// `limits.max_size` -> `VENCEJO_LIMITS_MAX_SIZE`.
    static func name(_ keyPath: String) -> String {
        prefix + String(keyPath.uppercased().map { $0 == "." || $0 == "-" ? "_" : $0 })
    }

    /// Whether there is an unread variable for a key of the table at `path`.
    func mention(_ path: String) -> Bool {
        guard !unread.isEmpty else { return false }
        let start = SettingVariables.name(path + ".")
        return unread.keys.contains { $0.hasPrefix(start) }
    }

    /// Assigns the variables of the table at `path` to `section`, and returns the valid ones as TOML.
    @discardableResult
    mutating func read<Section>(
        _ path: String,
        _ settings: [Setting<Section>],
        into section: inout Section,
        _ problems: inout ProblemList
    ) -> [TOMLMember] {
        guard mention(path) else { return [] }
        var members: [TOMLMember] = []
        for setting in settings {
            // An inline table can be set as a whole, or key by key.
            for keyPath in [setting.key] + setting.members.map(\.keyPath) {
                let name = SettingVariables.name("\(path).\(keyPath)")
                let file = setting.isSecret ? unread[name + SettingVariables.fileSuffix] : nil
                guard let text = take(name, isSecret: setting.isSecret, &problems) else { continue }
                var value = setting.parse(text)
                let innerKey = String(keyPath.dropFirst(setting.key.count + 1))
                if !innerKey.isEmpty { value = .table([TOMLMember(key: innerKey, value: value)]) }
                guard let refusal = setting.assign(value, &section) else {
                    members.append(TOMLMember(key: setting.key, value: value))
                    continue
                }
                if let file {
                    // The file could be read, so its path is not the secret.
                    let reason = SettingVariables.reason(for: refusal, ofFileWith: text)
                    problems.add(variable: name + SettingVariables.fileSuffix, text: file, reason)
                } else {
                    problems.add(variable: name, text: setting.isSecret ? nil : text, refusal.reason)
                }
            }
        }
        return members
    }

    /// Reports the variables that are left over. Returns those that name no section, and so may be an application's,
    /// such as `VENCEJO_URL`.
    func reportUnread(_ problems: inout ProblemList) -> [String] {
        var foreign: [String] = []
        for name in unread.keys.sorted() {
            if let reason = RemovedSettings.reason(forVariable: name) {
                problems.add(variable: name, reason)
            } else if SectionBinding.tableNames.contains(where: { name.hasPrefix(SettingVariables.name($0 + ".")) }) {
                problems.add(
                    variable: name,
                    "no such setting; write VENCEJO_<SECTION>_<KEY>, or VENCEJO_<TABLE>_<INDEX>_<KEY> for "
                        + "[[namespace]] and the like, counting from 0 without gaps"
                )
            } else {
                foreign.append(name)
            }
        }
        return foreign
    }

    private static func reason(for refusal: Refusal, ofFileWith secret: String) -> String {
        let reason = "the secret in this file is refused: \(refusal.reason)"
        guard secret.contains("\n") else { return reason }
        return reason + ". It has a line break: join its lines, or make a new one with `openssl rand -hex 32`"
    }

    /// The value of a variable. A secret may instead be in the file that `<name>_FILE` points to.
    private mutating func take(_ name: String, isSecret: Bool, _ problems: inout ProblemList) -> String? {
        let text = unread.removeValue(forKey: name)
        let pointer = name + SettingVariables.fileSuffix
        guard isSecret, let path = unread.removeValue(forKey: pointer) else { return text }
        guard text == nil else {
            problems.add(variable: pointer, "\(name) is set too; remove one of them")
            return nil
        }
        // The path is not shown, because it may be the secret itself, in the wrong variable.
        do throws(ConfigurationError) {
            var secret = try ClusterConfiguration.readFile(path)
            while secret.last == "\n" { secret.removeLast() }
            if !secret.isEmpty { return secret }
            problems.add(variable: pointer, "the file is empty")
        } catch {
            problems.add(variable: pointer, "cannot read the file: \(error.problems[0].reason)")
        }
        return nil
    }
}
