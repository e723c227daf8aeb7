import ClusterConfiguration
import TOML

/// A configuration file as a tree that can be edited and written out again.
struct SettingsTree {
    private var members: [TOMLMember]

    init(_ text: String) throws(TOMLSyntaxError) { members = try TOMLNode.parse(text).members }

    /// A table, or an array of tables.
    subscript(name: String) -> TOMLNode? {
        get { members.first { $0.key == name }?.value }
        set {
            members.removeAll { $0.key == name }
            if let newValue { members.append(TOMLMember(key: name, value: newValue)) }
        }
    }

    /// A setting of a table.
    subscript(table: String, key: String) -> TOMLNode? {
        get { self[table]?.members.first { $0.key == key }?.value }
        set {
            let others = (self[table]?.members ?? []).filter { $0.key != key }
            self[table] = .table(others + (newValue.map { [TOMLMember(key: key, value: $0)] } ?? []))
        }
    }

    /// Adds what this tree lacks or leaves empty: single settings of tables, and arrays of tables as a whole.
    mutating func fill(from defaults: SettingsTree) {
        for section in defaults.members {
            guard case .table? = self[section.key] else {
                if self[section.key] == nil { self[section.key] = section.value }
                continue
            }
            for setting in section.value.members where [nil, .string("")].contains(self[section.key, setting.key]) {
                self[section.key, setting.key] = setting.value
            }
        }
    }

    /// The tree as TOML, with one line for each table.
    var text: String { members.map { $0.text + "\n" }.joined() }
}

extension TOMLMember {
    fileprivate var text: String { "\(SettingText.quote(key)) = \(value.text)" }
}

extension TOMLNode {
    /// Empty unless this is a table.
    fileprivate var members: [TOMLMember] { if case .table(let members) = self { members } else { [] } }

    fileprivate var text: String {
        switch self {
        case .string(let text): SettingText.quote(text)
        case .integer(let number): String(number)
        case .float(let number): String(number)
        case .boolean(let flag): String(flag)
        case .dateTime(let text): text
        case .array(let elements): "[\(elements.map(\.text).joined(separator: ", "))]"
        case .table(let members): "{ \(members.map(\.text).joined(separator: ", ")) }"
        }
    }
}
