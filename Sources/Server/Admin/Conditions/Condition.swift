/// Something that an operator should know about. One record defines the Prometheus alert, the event, the line in
/// `vencejo status` and the console, and the head of the runbook section.
package struct Condition: Sendable {
    package enum Severity: String, CaseIterable, Sendable { case critical, warning, info }

    package let name: String
    package let severity: Severity
    /// `{label}` stands for a label of the series.
    private let template: String
    /// The condition holds for each series that this returns.
    package let signal: Signal
    /// For how long it must hold before it is reported.
    package let seconds: Int
    /// The command that shows the cause.
    package let command: String
    /// The kinds of events that may name the cause, which `vencejo status` then shows.
    package let eventKinds: [String]

    init(
        _ name: String,
        _ severity: Severity,
        _ text: String,
        when signal: Signal,
        for seconds: Int,
        run: String,
        events: [String] = []
    ) {
        self.name = name
        self.severity = severity
        self.signal = signal
        self.seconds = seconds
        template = text
        command = run
        eventKinds = run.split(separator: " --kind ").dropFirst().map(String.init) + events
    }

    /// No single node can see it, so only Prometheus raises it.
    package var needsPrometheus: Bool { signal.inputs.isEmpty }

    package var runbook: String { Condition.runbook(of: name) }

    static func runbook(of name: String) -> String { "docs/operations/runbooks.md#" + name.lowercased() }

    package func text(_ value: (_ label: String) -> String) -> String {
        template.split(omittingEmptySubsequences: false) { $0 == "{" || $0 == "}" }.enumerated()
            .map { $0.offset % 2 == 0 ? String($0.element) : value(String($0.element)) }.joined()
    }
}

/// A condition that holds at a node, as in `/status`.
package struct ActiveCondition: Codable, Equatable, Sendable {
    package let name: String
    package let severity: String
    package let text: String
    package let labels: [String: String]
    /// When it started to hold, in milliseconds since 1970.
    package let since: UInt64
    package let command: String
    package let runbook: String

    init(_ condition: Condition, node: String, labels: [String: String], since: UInt64) {
        name = condition.name
        severity = condition.severity.rawValue
        text = condition.text { $0 == "node" ? node : labels[$0] ?? "" }
        self.labels = labels
        self.since = since
        command = condition.command
        runbook = condition.runbook
    }

    /// The most severe first.
    package static func sorted(_ conditions: [ActiveCondition]) -> [ActiveCondition] {
        conditions.sorted { ($0.rank, $0.name, $0.text) < ($1.rank, $1.name, $1.text) }
    }

    private var rank: Int { Condition.Severity.allCases.firstIndex { $0.rawValue == severity } ?? 0 }
}
