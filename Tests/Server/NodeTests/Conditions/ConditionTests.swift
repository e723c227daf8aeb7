import Admin
import Foundation
import Node
import ServerKit
import TestKit
import Testing

@Suite struct ConditionTests {
    @Test("the rules, their tests and the runbooks match the catalogue, and every condition has a drill")
    func files() throws {
        let page = try Checkout.text("docs/operations/runbooks.md")
        try GeneratedPage(path: "deploy/prometheus/rules.yml").check(whole: ConditionFiles.rules)
        try GeneratedPage(path: "deploy/prometheus/rules-extra.yml").check(whole: ConditionFiles.extraRules)
        try GeneratedPage(path: "deploy/prometheus/rules_test.yml").check(whole: ConditionFiles.ruleTests)
        try GeneratedPage(path: "docs/operations/runbooks.md").check(whole: ConditionFiles.runbooks(from: page))

        let names = Set(ConditionCatalogue.all.map(\.name))
        #expect(ConditionFiles.defaultWarnings.isSubset(of: names))
        let sections = page.components(separatedBy: "\n### ").dropFirst()
        let titles = sections.map { String($0.prefix(while: \.isLetter)) }
        #expect(titles.sorted() == names.sorted())
        // Every section gives advice, and that of a default alert is a quotation followed by steps.
        let defaults = Set(ConditionCatalogue.all.filter { ConditionFiles.isDefault($0) }.map(\.name))
        for (title, section) in zip(titles, sections) {
            let marks: [String] = defaults.contains(title) ? ["\n> ", "\n1. "] : [".\n"]
            let isComplete = marks.allSatisfy { section.contains($0) }
            #expect(isComplete, "\(title)")
        }
        let drills = try ["incidents", "redis_incidents"].map { try Checkout.text("Tests/Python/Drills/\($0).py") }
            .joined().components(separatedBy: "@drill(\"").dropFirst().map { String($0.prefix(while: \.isLetter)) }
        #expect(names.symmetricDifference(drills) == [])
    }

    @Test("conditions only read metrics that exist", .enabled(if: MetricsPageTests.isWhole))
    func metrics() {
        let known = MetricsCatalogue.sections.flatMap(\.metrics).flatMap { metric -> [String] in
            metric.kind == .histogram ? ["_bucket", "_sum", "_count"].map { metric.name + $0 } : [metric.name]
        }
        let read = Set(ConditionCatalogue.all.flatMap(\.signal.inputs).map(\.name))
        #expect(read.subtracting(known) == [])
    }

    @Test("a node raises each condition once, after its delay and without any other, and resolves it")
    func tracker() throws {
        for condition in ConditionCatalogue.all {
            let example = try #require(ConditionExample(condition), "\(condition.name) needs an example")
            guard !condition.needsPrometheus else { continue }
            let earliest = ConditionExample.samples + condition.seconds / ConditionExample.interval
            var tracker = ConditionTracker()
            var changes: [String] = []
            for sample in 0...example.due + 1 {
                var snapshot = MetricSnapshot(node: "n1")
                for series in example.series where sample <= example.due {
                    let metric = Metric<Double>(series.name, .gauge, "", by: series.labels.map(\.name)) {
                        [(series.labels.map(\.value), $0)]
                    }
                    snapshot.add([metric], of: series.value(at: sample))
                }
                let time = sample * ConditionExample.interval
                let (raised, resolved) = tracker.observe(
                    snapshot,
                    isReady: true,
                    uptime: time,
                    time: UInt64(time) * 1000
                )
                changes += raised.map { "\(sample < earliest ? "early" : "raised") \($0.name)" }
                changes += resolved.map { "\(sample <= example.due ? "lost" : "resolved") \($0.name)" }
            }
            #expect(changes == ["raised \(condition.name)", "resolved \(condition.name)"])
        }
    }
}
