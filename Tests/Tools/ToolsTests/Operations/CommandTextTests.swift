import Admin
import AdminClient
import ArgumentParser
import ClusterConfiguration
import CommandKit
import ServerKit
import Testing

@testable import Broker
@testable import vencejo

/// What commands make of the texts that they read, and how they arrange their own.
@Suite struct CommandTextTests {
    @Test("an environment file means what it means to systemd")
    func environmentFile() {
        let text = #"""
            # A=comment
            ; B=comment
            export C=ignored
              PLAIN = a b=#$c \#t
            EMPTY=
            SINGLE='a "b" \n
            c'
            DOUBLE="a \"b\" \n \$"
            INNER=a"b"
            LONG=a\
            b\ c
            TWICE=1
            TWICE=2
            """#
        let expected = [
            "PLAIN": "a b=#$c", "EMPTY": "", "SINGLE": "a \"b\" \\n\nc", "DOUBLE": "a \"b\" \\n $", "INNER": "a\"b\"",
            "LONG": "ab c", "TWICE": "2",
        ]
        #expect(EnvironmentFile.variables(in: text) == expected)
    }

    @Test("events share a line if they belong together, but not if they repeat or come much later")
    func eventGroups() {
        let events: [(UInt64, String, String, String)] = [
            (0, "a-1", "peer", "a-3 is suspected after 90 ms"), (1, "a-2", "peer", "a-3 is suspected after 120 ms"),
            (2, "a-1", "peer", "a-4 is suspected after 90 ms"), (3, "a-1", "owner", "a-1 owns p7 (term 2)"),
            (4, "a-2", "owner", "a-2 owns p5 (term 2)"), (5, "a-1", "owner", "a-1 owns p0 (term 3)"),
            (6, "a-1", "owner", "a-1 owns p2 (term 2)"), (7, "a-1", "owner", "a-1 owns p1 (term 2)"),
            (8, "a-1", "owner", "a-1 owns p7 (term 4)"), (9, "a-1", "disk", "5 bytes are free"),
            (10, "a-2", "disk", "6 bytes are free"), (11, "a-3", "disk", "6 bytes are free"),
            (9000, "a-2", "owner", "a-2 owns p6 (term 2)"),
        ]
        let rows = events.map { time, node, kind, text -> EventGroup.Row in
            (node: node, event: StatusReport.Event(time: time, kind: kind, text: text))
        }
        let lines = EventGroup.groups(of: rows).map { "\($0.time) \($0.nodes): \($0.text)" }
        let expected = [
            "0 a-1,a-2: a-3 is suspected after 90-120 ms", "2 a-1: a-4 is suspected after 90 ms",
            "3 a-1: a-1 owns p0-p2,p7 (term 2-3)", "4 a-2: a-2 owns p5 (term 2)", "8 a-1: a-1 owns p7 (term 4)",
            "9 a-1: 5 bytes are free", "10 a-2,a-3: 6 bytes are free", "9000 a-2: a-2 owns p6 (term 2)",
        ]
        #expect(lines == expected)
    }

    @Test("the help lists every command under a task")
    func helpGroups() {
        let (ungrouped, help) = (Vencejo.configuration.ungroupedSubcommands.count, Vencejo.helpMessage())
        #expect(ungrouped == 0)
        #expect(help.contains("DIAGNOSIS SUBCOMMANDS:\n  status "))
    }

    @Test("commands recognize the words in which nodes report a standby's conflict")
    func conflict() {
        var report = RegionReport(role: .standby)
        report.problems = [RegionLeader.conflict]
        #expect(RegionSurvey.hasStoppedCopying(report))
    }

    @Test("a line has the events of five seconds")
    func eventSpan() {
        let times: [UInt64] = [0, 5000, 5001]
        let rows = times.map { time -> EventGroup.Row in
            (node: "n\(time)", event: StatusReport.Event(time: time, kind: "disk", text: "full"))
        }
        let nodes: [String] = EventGroup.groups(of: rows).map(\.nodes)
        #expect(nodes == ["n0,n5000", "n5001"])
    }

    @Test("the live table shows rates since the last look, and none for a counter that was reset")
    func rates() {
        func answers(_ publishes: UInt64, _ messages: UInt64) -> [ClusterSurvey.Answer] {
            var report = StatusReport.former("n1")
            report.publishesAccepted = publishes
            report.messagesSent = messages
            return [ClusterSurvey.Answer(node: ClusterConfiguration.Node(), report: report)]
        }
        for (now, expected) in [(answers(15, 60), "3 20"), (answers(10, 19), "0 -")] {
            let row: [String] = ClusterSurvey.rows(now, earlier: answers(10, 20), seconds: 2)[1]
            #expect("\(row[5]) \(row[6])" == expected)
        }
    }

    @Test("a client's age changes its unit at two minutes, two hours and two days")
    func ages() throws {
        let one = #"{"user":"","node":"n","address":"a","connected_at_ms":0,"lag_bytes":0,"state":{"channels":{}}}"#
        let list = try ClientList(json: Array(#"{"result":{"connections":{"x":\#(one)}}}"#.utf8))
        let ages: [UInt64: String] = [119: "119s", 120: "2m", 7199: "119m", 7200: "2h", 172_799: "47h", 172_800: "2d"]
        for (seconds, age) in ages {
            let line: String = ClientsCommand.table(list, by: .age, at: seconds * 1000)[1]
            #expect(line.contains(" \(age) "))
        }
    }
}
