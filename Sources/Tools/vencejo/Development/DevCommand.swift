import Admin
import ArgumentParser
import ClusterConfiguration
import CommandKit
import EventLoops
import Glibc
import LogStorage
import Logging
import NIOCore
import Node
import NodeKit
import Primitives

/// `vencejo dev`: runs one node for developing and testing an application.
struct DevCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "dev",
        abstract: "Run one node for development and tests, without a configuration.",
        discussion: """
            It listens on loopback with every feature on, admits only web pages from localhost, and prints its \
            addresses, an API key and a token. The other commands find it without options. It stops with Ctrl-C or \
            SIGTERM, or when its parent process exits, and then deletes its temporary data.
            """
    )

    @Option(help: ArgumentHelp("Keep the data in this folder. Default: a temporary one.", valueName: "folder"))
    var data: String?

    @Option(
        help: ArgumentHelp(
            "Take the namespaces, hooks and other settings of an application from this file, but not its nodes.",
            valueName: "file"
        )
    )
    var config: String?

    @Flag(help: "Also run the PostgreSQL outboxes, which delete the rows that they publish. Never use production's.")
    var outboxes = false

    @Option(help: "The port for browsers and backends. Default: 8000.")
    var port: Int?

    @Flag(help: "Let the system choose every port, so that several nodes can run at once.")
    var freePorts = false

    @Option(
        help: ArgumentHelp(
            "Listen on this IP address, such as 0.0.0.0 in a container. Beyond loopback, the secrets are random.",
            valueName: "address"
        )
    )
    var listen: String?

    @Flag(help: "Once the node is ready, print its addresses and secrets as one line of JSON.")
    var json = false

    @Flag(help: "Log each connection, subscription, publish and refusal. With --json, to standard error.")
    var verbose = false

    func validate() throws {
        if let port, !(0...65535).contains(port) { throw ValidationError("--port must be 0 (any free one) to 65535") }
        if data == "" { throw ValidationError("--data must name a folder; leave it out for temporary data") }
        if let listen, (try? SocketAddress(ipAddress: listen, port: 0)) == nil {
            throw ValidationError("--listen must be an IP address without a port, such as 0.0.0.0")
        }
        guard listen == nil else { return }
        for name in ["VENCEJO_NODE_BIND", "VENCEJO_NODE_HOST", "VENCEJO_ADMIN_HOST"] {
            guard let host = ProcessEnvironment.all[name], !host.isEmpty, !ClusterConfiguration.Node.isLoopback(host)
            else { continue }
            throw ValidationError(
                "\(name) is \(host), but only --listen opens this node to other machines. In a container, add "
                    + "--listen 0.0.0.0; otherwise unset the variable"
            )
        }
    }

    private var isPublic: Bool { listen.map { !ClusterConfiguration.Node.isLoopback($0) } ?? false }

    func run() async throws {
        let began = MonotonicClock.now()
        // From here on, nothing ends the process before it has removed its folder.
        let stopRequests = DevCommand.stopRequests()
        signal(SIGPIPE, SIG_IGN)
        LogThreshold.set(.warning)
        LoggingSystem.bootstrap { ThresholdLogHandler(label: $0, format: .text) }
        do {
            let folder = try DevFolder.create()
            defer { folder.remove() }
            try await serve(in: folder, until: stopRequests, began: began)
        } catch let error as ConfigurationError {
            Output.error("\(error)")
            if let config, access(config, F_OK) != 0 { Output.error("Correct the path, or leave out --config.") }
            throw ExitCode(NodeError.configurationStatus)
        } catch StorageError.locked {
            Output.error("vencejo: another node is using \(data ?? ""): stop it, or name another folder with --data")
            throw ExitCode.failure
        } catch {
            Output.error("vencejo: \(error)")
            throw ExitCode.failure
        }
    }

    /// Yields for SIGINT, SIGTERM and SIGHUP, and when the parent process has exited.
    private static func stopRequests() -> AsyncStream<Void> {
        let (requests, continuation) = AsyncStream.makeStream(of: Void.self)
        let (parent, signals) = (getppid(), Interrupts.stream(includingHangup: true))
        Task { for await _ in signals { continuation.yield() } }
        // PR_SET_PDEATHSIG would fire when the thread that started this process ends, such as a test runner's worker.
        Task {
            while getppid() == parent { try await Task.sleep(for: .milliseconds(100)) }
            Output.error("vencejo: stopping, because the process that started `vencejo dev` has exited")
            continuation.yield()
        }
        return requests
    }

    private func serve(in folder: DevFolder, until stopRequests: AsyncStream<Void>, began: Instant) async throws {
        let plan = try plan(in: folder)
        let composed = try compose(plan)
        if config == nil, access("cluster.toml", F_OK) == 0 {
            Output.error("vencejo: note: ./cluster.toml is not used; to use it, add --config cluster.toml")
        }
        let notices = composed.notices
        for notice in notices { Output.error("vencejo: \(notice)") }
        try DirectoryTree.make(plan.dataDirectory)
        var supervision = Supervision()
        supervision.optionalAPIKey = DevSecrets.wellKnown.apiKey
        supervision.checksHost = plan.address == DevPlan().address
        let node = DevNode(composed.configuration, supervision) {
            try compose(plan)
        } didReload: { reloaded in
            do { try folder.publish(reloaded.text) } catch { Output.error("vencejo: warning: \(error)") }
            // The node logs new warnings about settings itself.
            let known = notices + reloaded.configuration.warnings.map { "warning: \($0)" }
            for notice in reloaded.notices where !known.contains(notice) { Output.error("vencejo: \(notice)") }
        }
        let (output, lifecycleRoom) = (json ? STDERR_FILENO : STDOUT_FILENO, composed.configuration.lifecycle.room)
        let activity = verbose ? ActivityLog(admin: node.admin, lifecycleRoom: lifecycleRoom, descriptor: output) : nil
        let logging = Task {
            guard try await node.becomesReady() else { return }
            await activity?.poll()
            try folder.publish(composed.text)
            try welcome(composed.configuration, folder, after: MonotonicClock.now() - began)
            // Notices say why a client was turned away, which the activity log does too.
            if !verbose { LogThreshold.set(.notice) }
            await activity?.follow()
        }
        Task {
            if case .failure = await logging.result { node.stop() }
        }
        Task {
            for await _ in stopRequests {
                LogThreshold.set(.error)
                await activity?.poll()
                node.stop()
            }
        }
        try await node.stopped()
        logging.cancel()
        do { try await logging.value } catch is CancellationError {}
    }

    private func compose(_ plan: DevPlan) throws -> DevPlan.Result {
        try plan.compose(file: try config.map(ClusterConfiguration.readFile) ?? "", path: config ?? "vencejo dev")
    }

    private func plan(in folder: DevFolder) throws -> DevPlan {
        var plan = DevPlan()
        plan.address = listen ?? plan.address
        // The folder may be one with other files, such as the project's.
        plan.dataDirectory = data.map { WorkingDirectory.absolute("\($0)/dev") } ?? folder.data
        plan.environment = ProcessEnvironment.all
        plan.runsOutboxes = outboxes
        if isPublic { plan.secrets = try .random() }
        let gateway = port ?? (freePorts ? 0 : plan.ports.gateway)
        do {
            plan.ports.gateway = try ReservedPort.reserve(gateway, on: plan.address)
        } catch let error as IOError {
            let advice =
                switch error.errnoCode {
                case EADDRINUSE: "another process is using the port. Stop it, or add --port PORT or --free-ports"
                case EADDRNOTAVAIL: "this machine has no such address. Give --listen one that it has, or 0.0.0.0"
                default: NodeError.reason(error)
                }
            throw DevFailure("cannot listen on \(hostAndPort(plan.address, gateway)): \(advice)")
        }
        let others: [(WritableKeyPath<DevPlan.Ports, Int>, String)] = [
            (\.redis, "Redis clients"), (\.admin, "the console"), (\.sentinel, "Sentinel clients"),
            (\.redisCluster, "Redis Cluster clients"),
        ]
        // A developer's machine often runs a Redis, which should not keep the node from starting.
        for (key, users) in others {
            let usual = plan.ports[keyPath: key]
            if !freePorts, usual != gateway, (try? ReservedPort.reserve(usual, on: plan.address)) != nil { continue }
            let free = try ReservedPort.reserve(0, on: plan.address)
            plan.ports[keyPath: key] = free
            if !freePorts { Output.error("vencejo: port \(usual) is taken, so the port for \(users) is \(free)") }
        }
        return plan
    }

    private func welcome(_ configuration: ClusterConfiguration, _ folder: DevFolder, after time: Interval) throws {
        if isPublic, configuration.namespaces.contains(where: { $0.anonymousSubscribe || $0.anonymousPublish }) {
            Output.error("vencejo: warning: whoever can reach this node may use its rooms without a token")
        }
        let welcome = try DevWelcome(configuration)
        let lines =
            json ? [welcome.json(file: folder.configuration)] : welcome.lines(after: time, keepsData: data != nil)
        Output.line(lines.joined(separator: "\n"))
    }
}
