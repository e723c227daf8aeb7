/// All problems of a configuration, which prevent a node from starting. They are reported together, so that an operator
/// has to edit the file only once.
package struct ConfigurationError: Error, Equatable, CustomStringConvertible {
    /// Not empty.
    package let problems: [ConfigurationProblem]

    package init(problems: [ConfigurationProblem]) {
        precondition(!problems.isEmpty, "an error without a problem")
        self.problems = problems
    }

    /// One line per problem. The list is capped, because a file meant for another program may have thousands.
    package var description: String {
        var lines = problems.prefix(50).map(\.description)
        if problems.count > lines.count { lines.append("and \(problems.count - lines.count) more") }
        return lines.joined(separator: "\n")
    }
}

/// A single problem of a configuration.
package struct ConfigurationProblem: Equatable, Sendable, CustomStringConvertible {
    /// The file's path, or `environment` for an override.
    package let source: String
    /// The line of an unknown key.
    package let line: Int?
    /// The position in the source, such as `node[2].gateway_port` (elements are numbered from 0) or
    /// `VENCEJO_LIMITS_MAX_SIZE`. Empty if the problem concerns the whole file.
    package let keyPath: String
    /// The invalid value as TOML, or nil if there is none or if it is a secret.
    package let value: String?
    /// What is wrong and what is allowed.
    package let reason: String

    package init(source: String, line: Int? = nil, keyPath: String, value: String? = nil, reason: String) {
        self.source = source
        self.line = line
        self.keyPath = keyPath
        self.value = value
        self.reason = reason
    }

    /// `cluster.toml: node[2].gateway_port = 99999: must be 1...65535`.
    package var description: String {
        var text = line.map { "\(source):\($0)" } ?? source
        if !keyPath.isEmpty { text += ": " + keyPath }
        if let value { text += (keyPath.isEmpty ? ": " : " = ") + value }
        return text + ": " + reason
    }
}
