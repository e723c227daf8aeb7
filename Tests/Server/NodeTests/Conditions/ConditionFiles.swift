import Admin

/// The text that is generated from the catalogue of conditions.
enum ConditionFiles {
    private static let header = "# Generated from ConditionCatalogue.swift by ConditionTests.\n"

    /// The warnings that need a person although nothing is down yet: data is at risk, or an outage is on its way.
    static let defaultWarnings: Set<String> = [
        "ReplicasDiverged", "ClusterReplaced", "BackupFailed", "BackupOverdue", "CertificateExpiring", "StandbyLagging",
        "DiskFilling", "RequestsFailing",
    ]

    /// Whether the condition is in rules.yml, which every installation loads, or else in rules-extra.yml.
    static func isDefault(_ condition: Condition) -> Bool {
        condition.severity == .critical || defaultWarnings.contains(condition.name)
    }

    static var rules: String { group("vencejo", of: ConditionCatalogue.all.filter { isDefault($0) }) }

    static var extraRules: String { group("vencejo-extra", of: ConditionCatalogue.all.filter { !isDefault($0) }) }

    private static func group(_ name: String, of conditions: [Condition]) -> String {
        let rules = conditions.map { condition in
            """
                  - alert: Vencejo\(condition.name)
                    expr: |-
                      \(condition.signal.promQL.replacing("\n", with: "\n          "))
                    for: \(Signal.duration(condition.seconds))
                    labels:
                      severity: \(condition.severity)
                    annotations:
                      summary: "\(condition.text { "{{ $labels.\($0) }}" })"
                      command: "\(condition.command)"
                      runbook_url: "{{ $externalLabels.vencejo_docs }}\(condition.runbook)"

            """
        }
        return header + "groups:\n  - name: \(name)\n    rules:\n" + rules.joined(separator: "\n")
    }

    static var ruleTests: String {
        let (interval, samples) = (ConditionExample.interval, ConditionExample.samples)
        let tests = ConditionCatalogue.all.compactMap { condition -> String? in
            guard let example = ConditionExample(condition) else { return nil }
            let inputs = example.series.map { series -> String in
                let node = series.labels.first { $0.name == "node" }?.value ?? "n1"
                let labels = series.labels.filter { $0.name != "node" }.map { ", \($0.name)=\"\($0.value)\"" }.joined()
                let values = [series.healthy, series.faulty].map { phase -> String in
                    phase.start.isNaN
                        ? "stale _x\(samples - 1)" : "\(phase.start.metricText)+\(phase.step.metricText)x\(samples - 1)"
                }
                return """
                          - series: '\(series.name){job="vencejo", instance="\(node):9000", node="\(node)"\(labels)}'
                            values: \(values.joined(separator: " "))
                    """
            }
            // These have no node to name.
            let named = ["TargetsMissing", "ClusterTrafficFell"].contains(condition.name) ? "" : ", node=\"n1\""
            return """
                  - name: \(condition.name)
                    interval: \(interval)s
                    input_series:
                \(inputs.joined(separator: "\n"))
                    promql_expr_test:
                      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
                        eval_time: \((samples - 1) * interval)s
                        exp_samples: []
                      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
                        eval_time: \(example.due * interval)s
                        exp_samples: [{labels: '{alertname="Vencejo\(condition.name)"\(named)}', value: 1}]

                """
        }
        return header + "rule_files: [rules.yml, rules-extra.yml]\nevaluation_interval: \(interval)s\ntests:\n"
            + tests.joined(separator: "\n")
    }

    /// Rewrites the quotation that opens the section of each condition that has one.
    static func runbooks(from page: String) -> String {
        var section: Condition?
        return page.split(separator: "\n", omittingEmptySubsequences: false).map { line -> String in
            if line.hasPrefix("#") { section = ConditionCatalogue.all.first { line == "### \($0.name)" } }
            guard line.hasPrefix(">"), let section else { return String(line) }
            let delay = section.seconds > 0 ? "after \(Signal.duration(section.seconds))" : "immediately"
            return "> \(section.text { "*\($0)*" }) (\(section.severity), \(delay)). Start with `\(section.command)`."
        }.joined(separator: "\n")
    }
}
