import Admin
import Testing

@testable import Node
@testable import NodeMonitoring

struct TrafficJudgeTests {
    private struct Scene {
        var judge = TrafficJudge()
        var values: [String: Double] = [:]
        var isReady = true
        private var uptime = 0

        /// Returns the changes at the end. Rates are per minute. The value of a label follows the name after a space.
        @discardableResult
        mutating func run(minutes: Int, _ rates: [String: Double] = [:]) -> [String] {
            for _ in 0..<(6 * minutes) {
                uptime += 10
                for (name, rate) in rates { values[name, default: 0] += rate / 6 }
                judge.observe(isReady: isReady, uptime: uptime) { [values] metric, _ in
                    values.filter { $0.key.prefix { $0 != " " } == metric }.map {
                        (String($0.key.dropFirst(metric.count + 1)), $0.value)
                    }
                }
            }
            return judge.changes.map { "\($0.measure.name) \(Int($0.usual)) \(Int($0.current))" }
        }
    }

    private let steady = ["broadcasts_total": 600.0, "publishes_accepted_total": 600]
    private let unheard = ["publishes_accepted_total": 600.0]

    @Test("a fall is reported until the traffic is back")
    func fall() {
        var scene = Scene()
        #expect(scene.run(minutes: 4, steady) == [])
        #expect(scene.run(minutes: 2, unheard) == ["deliveries 600 0"])
        #expect(scene.run(minutes: 10, unheard) == ["deliveries 600 0"])
        #expect(scene.run(minutes: 1, steady) == [])
    }

    @Test("a new level becomes the usual one after a quarter of an hour")
    func newLevel() {
        var scene = Scene()
        scene.run(minutes: 4, steady)
        #expect(scene.run(minutes: 17, unheard) == [])
    }

    @Test("a rise counts from five times the usual level, and only above a floor")
    func rise() {
        let cases: [(Double, Double, [String])] = [
            (300, 1500, []), (300, 1800, ["redis_connections 300 1800"]), (6, 240, []),
        ]
        for (usual, risen, expected) in cases {
            var scene = Scene()
            scene.run(minutes: 4, ["resp_connections_total": usual])
            #expect(scene.run(minutes: 2, ["resp_connections_total": risen]) == expected)
        }
    }

    @Test("a gauge is judged by its mean")
    func gauge() {
        var scene = Scene()
        scene.values["blocked_clients"] = 4
        scene.run(minutes: 4)
        scene.values["blocked_clients"] = 0
        #expect(scene.run(minutes: 2) == ["redis_workers 4 0"])
    }

    @Test("the end of a short job, or of very little traffic, is no change", arguments: [(2, 300.0), (5, 18)])
    func notSteady(minutes: Int, rate: Double) {
        var scene = Scene()
        scene.run(minutes: 4)
        scene.run(minutes: minutes, ["broadcasts_total": rate])
        for _ in 0..<5 { #expect(scene.run(minutes: 1) == []) }
    }

    @Test("traffic that leaves with a drain, a partition or a reset of the counters is no change", arguments: 0..<3)
    func expected(reason: Int) {
        var scene = Scene()
        scene.run(minutes: 4, steady)
        switch reason {
        case 0: scene.isReady = false
        case 1: scene.values["partitions_owned"] = 1
        default: scene.values["broadcasts_total"] = 0
        }
        #expect(scene.run(minutes: 2, unheard) == [])
    }

    @Test("an error that sets in is named with its meaning, while a usual one and a normal close are not")
    func errors() {
        var scene = Scene()
        let usual = ["handshakes_refused_total 404": 60.0]
        scene.run(minutes: 4, usual)
        let new = [
            "handshakes_refused_total 431": 6.0, "connections_closed_total 3005": 12,
            "connections_closed_total 1000": 600,
        ]
        scene.run(minutes: 2, usual.merging(new) { $1 })
        #expect(
            NodeCauses(node: "n1").traffic(scene.judge.changes).map(\.text) == [
                "At n1, HTTP requests refused with status 431 (Request Header Fields Too Large) "
                    + "have risen from 0 to 6 a minute",
                "At n1, sessions closed with code 3005 (connection expired) have risen from 0 to 12 a minute",
            ]
        )
        #expect(scene.run(minutes: 1, usual) == [])
    }

    @Test("every measure reads metrics and labels that exist", .enabled(if: MetricsPageTests.isWhole))
    func metrics() {
        let known = MetricsCatalogue.sections.flatMap(\.metrics)
        for measure in TrafficMeasure.all {
            for name in measure.metrics {
                let metric = known.first { $0.name == name || $0.name + "_count" == name }
                #expect(metric != nil && measure.label.map { metric?.labels.contains($0) == true } ?? true, "\(name)")
            }
        }
    }
}
