import Primitives
import TOML

/// The description of a setting for operators: a row of the settings table, which documentation and tests use.
package struct SettingDescription: Sendable, Equatable {
    /// For example `limits.max_size`. Settings of array elements are written `node[].host`, those of named tables
    /// `heartbeat.<name>.ping_interval`.
    package let keyPath: String
    /// `integer`, `duration`, `size`, `string`, `boolean`, `number`, `choice` or `list`.
    package let type: String
    /// A description of the allowed values.
    package let allowed: String
    /// The default value as TOML, or nil if the key is required.
    package let defaultValue: String?
    /// What the setting does.
    package let documentation: String
    /// A change takes effect at a reload.
    package let reloads: Bool
}

/// One key of a section: how it is read, checked, written and documented. The initial value of the section is the
/// default, so that code and documentation cannot differ.
struct Setting<Section: Sendable>: Sendable {
    let key: String
    let type: String
    let allowed: String
    var isRequired = false
    var isSecret = false
    var reloads = false
    let documentation: String
    /// Returns the current value as TOML.
    let render: @Sendable (Section) -> String
    /// Stores a value, or returns why it is invalid.
    let assign: @Sendable (TOMLNode, inout Section) -> Refusal?
    /// Converts the text of an environment variable to a TOML value.
    let parse: @Sendable (String) -> TOMLNode
    /// For an inline table: its keys, with the name of the table as a prefix.
    var members: [SettingDescription] = []
    /// Whether two sections have the same value. Only needed if `render` does not show the value.
    var isSame: (@Sendable (Section, Section) -> Bool)?
    /// Renders the default of a secret, which `render` would hide even though it is public.
    var renderDefault: (@Sendable (Section) -> String)?

    /// The same setting, marked as one that a running node applies at a reload.
    var reloading: Setting {
        var marked = self
        marked.reloads = true
        return marked
    }

    /// For example `limits.max_size = "2KiB"`.
    func line(_ path: String, _ section: Section) -> String { "\(path).\(key) = \(render(section))" }

    /// The rows of the settings table. `prefix` is the path of the section with a dot at the end.
    func descriptions(prefix: String, section: Section) -> [SettingDescription] {
        if !members.isEmpty {
            return members.map {
                SettingDescription(
                    keyPath: prefix + $0.keyPath,
                    type: $0.type,
                    allowed: $0.allowed,
                    defaultValue: $0.defaultValue,
                    documentation: $0.documentation,
                    reloads: reloads
                )
            }
        }
        return [
            SettingDescription(
                keyPath: prefix + key,
                type: type,
                allowed: allowed,
                defaultValue: isRequired ? nil : (renderDefault ?? render)(section),
                documentation: documentation,
                reloads: reloads
            )
        ]
    }
}

/// Why a value was rejected. `subpath` is the key inside of an inline table, or empty.
struct Refusal: Sendable {
    var subpath = ""
    var value: TOMLNode?
    /// That of an unknown key.
    var line: Int?
    let reason: String
}

extension Setting {
    typealias Path<Value> = any WritableKeyPath<Section, Value> & Sendable

    static func integer(
        _ key: String,
        _ path: Path<Int>,
        _ range: ClosedRange<Int>,
        required: Bool = false,
        ifLower advice: String? = nil,
        _ documentation: String
    ) -> Setting {
        let allowed = "\(range.lowerBound)...\(range.upperBound)"
        return Setting(
            key: key,
            type: "integer",
            allowed: allowed,
            isRequired: required,
            documentation: documentation,
            render: { String($0[keyPath: path]) },
            assign: { node, section in
                guard let number = node.wholeNumber else { return Refusal(reason: "must be an integer, \(allowed)") }
                if let advice, number < range.lowerBound { return Refusal(reason: "must be \(allowed): \(advice)") }
                guard range.contains(number) else { return Refusal(reason: "must be \(allowed)") }
                section[keyPath: path] = number
                return nil
            },
            parse: { text in Int(text).map(TOMLNode.integer) ?? SettingText.value(text) }
        )
    }

    /// An integer in milliseconds, for keys that end with `_ms`.
    static func milliseconds(
        _ key: String,
        _ path: Path<Interval>,
        _ range: ClosedRange<Int>,
        _ documentation: String
    ) -> Setting {
        let allowed = "\(range.lowerBound)...\(range.upperBound) milliseconds"
        return Setting(
            key: key,
            type: "integer",
            allowed: allowed,
            documentation: documentation,
            render: { String($0[keyPath: path].milliseconds) },
            assign: { node, section in
                guard let number = node.wholeNumber else { return Refusal(reason: "must be an integer, \(allowed)") }
                guard range.contains(number) else { return Refusal(reason: "must be \(allowed)") }
                section[keyPath: path] = .milliseconds(UInt64(number))
                return nil
            },
            parse: { text in Int(text).map(TOMLNode.integer) ?? SettingText.value(text) }
        )
    }

    /// A duration. `zero` describes the meaning of "0s". If it is nil, "0s" is only valid if `range` contains it.
    static func duration(
        _ key: String,
        _ path: Path<Interval>,
        _ range: ClosedRange<Interval>,
        zero: String? = nil,
        _ documentation: String
    ) -> Setting {
        let bounds = "\(SettingText.duration(range.lowerBound))...\(SettingText.duration(range.upperBound))"
        let allowed = zero.map { "0s (\($0)) or \(bounds)" } ?? bounds
        return Setting(
            key: key,
            type: "duration",
            allowed: allowed,
            documentation: documentation,
            render: { SettingText.quote(SettingText.duration($0[keyPath: path])) },
            assign: { node, section in
                let interval: Interval?
                switch node {
                case .string(let text): interval = SettingText.duration(text)
                case .integer(0): interval = .zero
                default: interval = nil
                }
                guard let interval else {
                    return Refusal(reason: "must be a duration such as \"5s\", \"100ms\" or \"24h\", \(allowed)")
                }
                guard range.contains(interval) || (zero != nil && interval == .zero) else {
                    return Refusal(reason: "must be \(allowed)")
                }
                section[keyPath: path] = interval
                return nil
            },
            parse: SettingText.value
        )
    }

    /// A size in bytes. `zero` describes the meaning of 0. If it is nil, 0 is only valid if `range` contains it. With
    /// `isRedisMemory`, Redis's units such as `1gb` are valid, too.
    static func size(
        _ key: String,
        _ path: Path<Int>,
        _ range: ClosedRange<Int>,
        zero: String? = nil,
        isRedisMemory: Bool = false,
        _ documentation: String
    ) -> Setting {
        let bounds = "\(SettingText.size(range.lowerBound))...\(SettingText.size(range.upperBound))"
        let allowed = zero.map { "0 (\($0)) or \(bounds)" } ?? bounds
        return Setting(
            key: key,
            type: "size",
            allowed: allowed,
            documentation: documentation,
            render: {
                let bytes = $0[keyPath: path]
                return bytes == 0 ? "0" : SettingText.quote(SettingText.size(bytes))
            },
            assign: { node, section in
                let bytes: Int?
                switch node {
                case .string(let text):
                    let redis = isRedisMemory ? Decimal.memory(Array(text.utf8)) : nil
                    bytes = SettingText.size(text) ?? redis.map { Int($0) }
                default: bytes = node.wholeNumber
                }
                guard let bytes else {
                    return Refusal(reason: "must be a size such as \"64KiB\", \"1MiB\" or 4096 (bytes), \(allowed)")
                }
                guard range.contains(bytes) || (zero != nil && bytes == 0) else {
                    return Refusal(reason: "must be \(allowed)")
                }
                section[keyPath: path] = bytes
                return nil
            },
            parse: { text in Int(text).map(TOMLNode.integer) ?? SettingText.value(text) }
        )
    }

    static func number(
        _ key: String,
        _ path: Path<Double>,
        _ range: ClosedRange<Double>,
        _ documentation: String
    ) -> Setting {
        let allowed = "\(range.lowerBound)...\(range.upperBound)"
        return Setting(
            key: key,
            type: "number",
            allowed: allowed,
            documentation: documentation,
            render: { String($0[keyPath: path]) },
            assign: { node, section in
                let number: Double
                switch node {
                case .float(let value): number = value
                case .integer(let value): number = Double(value)
                default: return Refusal(reason: "must be a number, \(allowed)")
                }
                guard range.contains(number) else { return Refusal(reason: "must be \(allowed)") }
                section[keyPath: path] = number
                return nil
            },
            parse: { text in Double(text).map(TOMLNode.float) ?? SettingText.value(text) }
        )
    }

    static func boolean(_ key: String, _ path: Path<Bool>, _ documentation: String) -> Setting {
        Setting(
            key: key,
            type: "boolean",
            allowed: "true or false",
            documentation: documentation,
            render: { String($0[keyPath: path]) },
            assign: { node, section in
                guard case .boolean(let flag) = node else { return Refusal(reason: "must be true or false") }
                section[keyPath: path] = flag
                return nil
            },
            parse: { text in Bool(text).map(TOMLNode.boolean) ?? SettingText.value(text) }
        )
    }

    /// A string of at most `limit` UTF-8 bytes without control characters.
    static func text(
        _ key: String,
        _ path: Path<String>,
        limit: Int,
        mayBeEmpty: Bool = false,
        required: Bool = false,
        _ documentation: String
    ) -> Setting {
        let allowed = "\(mayBeEmpty ? 0 : 1)...\(limit) bytes of text without control characters"
        return Setting(
            key: key,
            type: "string",
            allowed: allowed,
            isRequired: required,
            documentation: documentation,
            render: { SettingText.quote($0[keyPath: path]) },
            assign: { node, section in
                guard case .string(let text) = node else { return Refusal(reason: "must be a string") }
                guard isPlain(text, limit: limit), mayBeEmpty || !text.isEmpty else {
                    return Refusal(reason: "must be \(allowed)")
                }
                section[keyPath: path] = text
                return nil
            },
            parse: { .string($0) }
        )
    }

    /// A string that must not appear in messages, status or logs.
    static func secret(_ key: String, _ path: Path<Secret>, _ documentation: String) -> Setting {
        Setting(
            key: key,
            type: "string",
            allowed: "at most 4096 bytes of text without control characters",
            isSecret: true,
            documentation: documentation,
            render: { SettingText.quote($0[keyPath: path].isEmpty ? "" : "...") },
            assign: { node, section in
                guard case .string(let text) = node else { return Refusal(reason: "must be a string") }
                guard isPlain(text, limit: 4096) else {
                    return Refusal(reason: "must be at most 4096 bytes of text without control characters")
                }
                section[keyPath: path] = Secret(text)
                return nil
            },
            parse: { .string($0) },
            isSame: { $0[keyPath: path] == $1[keyPath: path] },
            renderDefault: { SettingText.quote($0[keyPath: path].text) }
        )
    }

    /// At most 64 different, non-empty strings. In the environment, they are written as in the file, or separated by
    /// commas.
    static func list(_ key: String, _ path: Path<[String]>, _ documentation: String) -> Setting {
        Setting(
            key: key,
            type: "list",
            allowed: "at most 64 different strings of 1...255 bytes",
            documentation: documentation,
            render: { "[\($0[keyPath: path].map(SettingText.quote).joined(separator: ", "))]" },
            assign: { node, section in
                guard case .array(let elements) = node else { return Refusal(reason: "must be a list of strings") }
                var texts: [String] = []
                for element in elements {
                    guard case .string(let text) = element, !text.isEmpty, isPlain(text, limit: 255),
                        !texts.contains(text), texts.count < 64
                    else {
                        return Refusal(reason: "must be at most 64 different strings of 1...255 bytes")
                    }
                    texts.append(text)
                }
                section[keyPath: path] = texts
                return nil
            },
            parse: SettingText.list
        )
    }

    static func choice<Value>(_ key: String, _ path: Path<Value>, _ documentation: String) -> Setting
    where Value: RawRepresentable<String> & CaseIterable & Sendable {
        let allowed = Value.allCases.map { SettingText.quote($0.rawValue) }.joined(separator: ", ")
        return Setting(
            key: key,
            type: "choice",
            allowed: allowed,
            documentation: documentation,
            render: { SettingText.quote($0[keyPath: path].rawValue) },
            assign: { node, section in
                guard case .string(let text) = node,
                    let value = Value(rawValue: text) ?? Value(rawValue: text.lowercased())
                else {
                    return Refusal(reason: "must be one of \(allowed)")
                }
                section[keyPath: path] = value
                return nil
            },
            parse: SettingText.value
        )
    }

    /// An inline table. Only its members are documented.
    static func group<Inner>(
        _ key: String,
        _ path: Path<Inner>,
        default section: Inner,
        _ settings: [Setting<Inner>]
    ) -> Setting {
        let keys = settings.map(\.key).joined(separator: ", ")
        return Setting(
            key: key,
            type: "table",
            allowed: "a table of \(keys)",
            documentation: "",
            render: { outer in
                let members = settings.map { "\($0.key) = \($0.render(outer[keyPath: path]))" }
                return "{ \(members.joined(separator: ", ")) }"
            },
            assign: { node, section in
                guard case .table(let members) = node else { return Refusal(reason: "must be a table of \(keys)") }
                for member in members {
                    guard let setting = settings.first(where: { $0.key == member.key }) else {
                        let reason = UnknownKey.reason(member.key, among: settings.map(\.key))
                        return Refusal(subpath: member.key, line: member.line, reason: reason)
                    }
                    if let refusal = setting.assign(member.value, &section[keyPath: path]) {
                        return Refusal(subpath: member.key, value: member.value, reason: refusal.reason)
                    }
                }
                return nil
            },
            parse: SettingText.value,
            members: settings.flatMap { $0.descriptions(prefix: key + ".", section: section) }
        )
    }

    private static func isPlain(_ text: String, limit: Int) -> Bool {
        text.utf8.count <= limit && !text.unicodeScalars.contains { $0.value < 0x20 || $0.value == 0x7f }
    }
}
