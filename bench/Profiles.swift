import ArgumentParser

/// A kind of load that operators ask about, and the commands that measure it.
struct Profile {
    var name: String
    var answers: String
    /// The arguments of `bench`.
    var commands: [[String]]

    /// The load profiles of the project's test plan.
    static let all: [Profile] = [
        Profile(
            name: "connect surge",
            answers: "success rate and latency of 10,000 handshakes in a second",
            commands: [["capacity", "hold", "--connect-rate", "10000"]]
        ),
        Profile(
            name: "sustained",
            answers: "latency and loss over a minute of quorum publishes",
            commands: [["publish", "--seconds", "60"]]
        ),
        Profile(
            name: "flood",
            answers: "deliveries/s and CPU with 64 messages always in flight",
            commands: [["fanout", "--in-flight", "64"]]
        ),
        Profile(
            name: "burst",
            answers: "memory after 64 KiB to each of 10,000 connections at once",
            commands: [["idle", "--burst", "65536"]]
        ),
        Profile(
            name: "fan-out by room size",
            answers: "CPU per delivery as a room grows",
            commands: ["10", "100", "1000", "5000"].map { ["fanout", "--subscribers", $0] }
        ),
        Profile(
            name: "single channel vs partitioned",
            answers: "publishes/s to one room and to 64 rooms over all partitions",
            commands: [["publish", "--rooms", "1"], ["publish", "--rooms", "64"]]
        ),
        Profile(
            name: "batch vs single",
            answers: "Redis commands one by one and 16 in a packet",
            commands: [["redis", "--pipeline", "1,16"]]
        ),
        Profile(
            name: "compression on/off",
            answers: "bytes and CPU with permessage-deflate",
            commands: [["encodings", "--encodings", "json,json-deflate"]]
        ),
        Profile(
            name: "JSON vs binary",
            answers: "bytes and CPU with protobuf frames",
            commands: [["encodings", "--encodings", "json,protobuf"]]
        ),
        Profile(
            name: "sticky vs not",
            answers: "resuming at a client's previous node, and at another",
            commands: [["scale"]]
        ),
        Profile(
            name: "failover",
            answers: "longest silence, nothing acknowledged lost",
            commands: [["faults"], ["compare", "--workloads", "failover,redis-failover"]]
        ),
        Profile(
            name: "resume storm",
            answers: "1,000 clients that come back at once and catch up",
            commands: [["compare", "--workloads", "resume-storm"]]
        ),
    ]
}

/// Lists the benchmarks and the profiles.
struct List: ParsableCommand {
    static let configuration = CommandConfiguration(abstract: "Lists the benchmarks and the load profiles.")

    static func tables() -> [BenchmarkReport.Detail] {
        let benchmarks = BenchmarkReport.Detail(
            title: "Benchmarks",
            columns: ["benchmark", "load", "answers"],
            rows: [
                ["compare", "fan-out, stored publishes, kills", "cluster mode and Redis mode side by side"],
                ["counts", "everyday operations, under valgrind", "instructions and allocations for each"],
                [
                    "fanout", "one room, N subscribers, k publishes in flight",
                    "CPU and latency per delivery, beside Redis",
                ],
                [
                    "encodings", "the same, subscribers that take JSON, Protobuf, compressed frames",
                    "bytes and CPU per delivery",
                ],
                [
                    "propagation", "one room, subscribers on every node, publishers on each in turn",
                    "latency by node, and how far the nodes are apart",
                ],
                [
                    "admission", "clients with valid and forged tokens",
                    "CPU for refusing, compared with admitting",
                ],
                [
                    "controls", "TLS, tokens, rate limits and auditing, on and off",
                    "CPU per connection and per message",
                ],
                [
                    "reloads", "reloads of 2,000 namespaces beside 10,000 clients",
                    "CPU, pauses and memory; nothing lost",
                ],
                ["revocations", "500,000 revoked users", "CPU for a revocation and a login, memory"],
                ["backup", "publishes on 3 nodes while they are backed up", "latency, compared with the time before"],
                ["publish", "quorum publishes on 3 nodes", "acknowledgements/s, latency, nothing acknowledged lost"],
                [
                    "faults", "nodes in network namespaces, faults one after the other",
                    "longest silences, one history, nothing lost",
                ],
                ["regions", "two clusters and a slow link", "lag, cost to the primary, time to promote"],
                ["idle", "N idle connections, then a burst to each", "memory per connection, before and after"],
                [
                    "redis commands", "Redis commands and Pub/Sub at one node's Redis listener",
                    "rate and CPU each, beside redis-server",
                ],
                ["redis applications", "14 kinds of work on 1 and 3 nodes", "rate and CPU, beside redis-server"],
                ["redis counts", "each family of commands, under valgrind", "instructions, beside redis-server"],
                ["redis replicated", "Redis commands on 3 nodes", "p50 and rate, beside a master with two replicas"],
                ["redis memory", "many small keys of each type", "bytes per key, beside redis-server and Valkey"],
                ["redis neighbours", "long Redis commands on 3 nodes", "longest silence of rooms, new leaders"],
                ["redis cache", "a cache in front of PostgreSQL", "latency of a hit, a miss and a direct query"],
                [
                    "scale", "resumes at the same node and elsewhere, an overloaded node, one partition and all",
                    "the scalability table: connections, msgs/s, p95/p99",
                ],
                ["overload", "three times the capacity at low priority", "critical p99, losses, time to recover"],
                ["capacity ramp", "more connections, then higher rates", "the limit within [slo], and its bottleneck"],
                ["capacity surge", "ever larger bursts of new subscribers", "the highest rate within [slo]"],
                ["capacity hold", "a surge, steady load or a soak, kill -9", "objectives, drift, time to resume"],
                ["capacity heartbeats", "packet loss and jitter", "false closes, time to detect dead clients"],
                ["capacity size", "none: it reads a report", "nodes, memory, bandwidth and cost at other sizes"],
                [
                    "peers", "connections, fan-out, stored rooms, commands, idling",
                    "beside uWebSockets, JetStream and Redis",
                ],
                ["resubscribe", "clients leave and resume a busy room", "time to resume; nothing lost or reordered"],
                ["presence", "10,000 members join one room on 3 nodes", "time to join, to count and to list; memory"],
                ["table", "a keyed room of 100,000 keys", "time to subscribe, changes/s, memory beside a Redis hash"],
                ["schedule", "100,000 scheduled messages, kill -9 of nodes", "lateness, nothing lost or duplicated"],
            ]
        )
        let profiles = BenchmarkReport.Detail(
            title: "Profiles",
            columns: ["profile", "answers", "run by"],
            rows: Profile.all.map { profile in
                let commands = profile.commands.map { "bench " + $0.joined(separator: " ") }.joined(separator: "; ")
                return [profile.name, profile.answers, commands]
            }
        )
        return [benchmarks, profiles]
    }

    func run() {
        for (index, table) in Self.tables().enumerated() {
            print((index > 0 ? "\n" : "") + table.title + "\n" + table.aligned(), terminator: "")
        }
    }
}
