import ArgumentParser
import FoundationEssentials
import Glibc

/// A file through which one process passes a value to another.
private struct Mailbox<Value: Codable> {
    let path: String

    func put(_ value: Value) throws {
        // `Data.write` would sync, and so stall the load.
        let descriptor = open(path + ".new", O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw BenchError("cannot create \(path).new: \(lastError())") }
        defer { close(descriptor) }
        guard writeAll(try JSONEncoder().encode(value), to: descriptor), rename(path + ".new", path) == 0 else {
            throw BenchError("cannot write \(path): \(lastError())")
        }
    }

    func take() throws -> Value? {
        guard access(path, F_OK) == 0, let data = FileManager.default.contents(atPath: path) else { return nil }
        unlink(path)
        return try JSONDecoder().decode(Value.self, from: data)
    }
}

private struct Mailboxes {
    let plan: Mailbox<CrowdPlan>
    let status: Mailbox<CrowdStatus>

    init(_ directory: String, _ number: Int) {
        plan = Mailbox(path: "\(directory)/\(number).plan")
        status = Mailbox(path: "\(directory)/\(number).status")
    }
}

/// The entry point of a generator process.
struct Generator: ParsableCommand {
    static let configuration = CommandConfiguration(shouldDisplay: false)

    @Argument var directory: String
    @Argument var number: Int

    func run() throws {
        let (mail, parent) = (Mailboxes(directory, number), getppid())
        guard let first = try mail.plan.take() else { throw BenchError("only `bench capacity` can start a generator") }
        Generator.stopPreempting()
        let crowd = try Crowd(number: number, first)
        try mail.status.put(CrowdStatus())
        while getppid() == parent {
            crowd.advance()
            if let plan = try mail.plan.take() { try mail.status.put(crowd.follow(plan)) }
        }
    }

    /// Real clients have their own machines. A generator that takes a node's core at each packet would interrupt every
    /// fan-out. It keeps its share of the CPU, and the time that it waits counts as latency.
    static func stopPreempting() {
        // SCHED_BATCH, which the C library only defines as an extension.
        let batch: Int32 = 3
        var parameters = sched_param()
        if sched_getscheduler(0) == SCHED_OTHER { sched_setscheduler(0, batch, &parameters) }
    }
}

/// Divides a load among processes, because each has one thread and a limited number of descriptors.
struct Generators {
    let processes: [ServerProcess]
    private let mail: [Mailboxes]

    init(count: Int, idle plan: CrowdPlan, in directory: String) throws {
        let program = try ownProgram()
        mail = (0..<count).map { Mailboxes(directory, $0) }
        for boxes in mail { try boxes.plan.put(plan) }
        processes = try (0..<count).map {
            try ServerProcess(
                name: "generator \($0)",
                arguments: [program, "capacity", "generator", directory, "\($0)"],
                logPath: "\(directory)/\($0).log"
            )
        }
        _ = try collect()
    }

    /// Gives each process its share of the plan, and adds up their answers.
    func follow(_ plan: CrowdPlan) throws -> CrowdStatus {
        for (index, boxes) in mail.enumerated() {
            var share = plan
            share.connections = (plan.connections + index) / mail.count
            share.connectRate /= Double(mail.count)
            share.publishRate *= Double(share.connections) / Double(max(1, plan.connections))
            try boxes.plan.put(share)
        }
        return try collect()
    }

    private func collect() throws -> CrowdStatus {
        var sum = CrowdStatus()
        for index in mail.indices {
            let status = try awaitStatus(index)
            sum.tally.add(status.tally)
            sum.subscribed += status.subscribed
            sum.publishesInFlight += status.publishesInFlight
            sum.overduePings += status.overduePings
            sum.undelivered += status.undelivered
        }
        return sum
    }

    private func awaitStatus(_ index: Int) throws -> CrowdStatus {
        let (process, mailbox) = (processes[index], mail[index].status)
        return try process.awaitResult(seconds: 60, every: 5, or: "\(process.name) does not answer", mailbox.take)
    }
}
