import ClusterConfiguration
import Locks

/// A node's current configuration, and the components (*parts*) that have registered to follow its reloads. A reload
/// has two steps: every part checks the new file, and only then do the changes take effect.
package final class LiveSettings: Sendable {
    /// The result of applying a new configuration.
    package struct Outcome: Equatable, Sendable {
        /// Changed settings that are in effect.
        package var taken: [String]
        /// Changed settings that need a restart of the node.
        package var waiting: [String]
        /// Why the file's namespaces, webhooks and other application settings need a restart. Nil if they do not. See
        /// `RunningConfiguration.obstacle`.
        package var obstacle: String?
    }

    /// The things that a node can reload while it runs. Failed reloads are recorded for each separately.
    package enum Subject: String, CaseIterable, Sendable {
        case configuration
        case clientCertificates = "certificates for clients"
        case meshCertificate = "mesh certificate"
        case regionCertificate = "region certificate"
        case tokenKeys = "token signing keys"
    }

    /// How one component of the node takes a reload. The function checks and prepares the new configuration file, and
    /// returns a closure that puts it into effect. If one part throws, no part changes.
    package typealias Part = @Sendable (ClusterConfiguration) throws -> @Sendable () -> Void

    /// Like `Part`, but also receives the configuration that will be in force (`RunningConfiguration`). That
    /// configuration still has the old values of the settings that wait for a restart.
    package typealias RunningPart =
        @Sendable (_ running: ClusterConfiguration, _ file: ClusterConfiguration) throws -> @Sendable () -> Void

    /// Compares the configurations in force before and after a reload. Returns a warning if a change would not have the
    /// effect that an operator expects, and otherwise nil.
    package typealias Warning = @Sendable (_ former: ClusterConfiguration, _ running: ClusterConfiguration) -> String?

    /// A reload that every part has accepted, and that `commit` puts into effect.
    struct Plan {
        let outcome: Outcome
        let running: RunningConfiguration
        let warnings: [String]
        let file: ClusterConfiguration
        fileprivate let changes: [@Sendable () -> Void]
    }

    private struct State {
        var last: ClusterConfiguration
        var running: RunningConfiguration
        var wasReloaded = false
        /// The names of the settings that parts have made reloadable through `add`.
        var keys: [String] = []
        var parts: [RunningPart] = []
        var warnings: [Warning] = []
        var failures: [Subject: String] = [:]
    }

    private let state: RankedLock<State>

    package init(_ configuration: ClusterConfiguration) {
        state = RankedLock(.lifecycle, State(last: configuration, running: RunningConfiguration(configuration)))
    }

    /// The configuration file as it was last accepted, including the settings that wait for a restart.
    package var current: ClusterConfiguration { state.withLock { $0.last } }

    /// The configuration in force: the one that the node started with, plus the reloaded limits and application
    /// settings, such as namespaces and webhooks. See `RunningConfiguration`.
    package var running: ClusterConfiguration { state.withLock { $0.running.current } }

    /// The subjects whose last reload has failed, so that the node still uses their previous version.
    package var failures: [(subject: Subject, reason: String)] {
        let reasons = state.withLock { $0.failures }
        return Subject.allCases.compactMap { subject in reasons[subject].map { (subject: subject, reason: $0) } }
    }

    /// Records why a reload has failed, or with nil that it has succeeded. Returns whether the record has changed.
    @discardableResult
    package func noteReload(of subject: Subject, failure: String?) -> Bool {
        state.withLock { state -> Bool in
            defer { state.failures[subject] = failure }
            return state.failures[subject] != failure
        }
    }

    /// Registers `part` to be called at every reload, and marks the settings named in `keys` as reloadable. If the
    /// configuration was already reloaded while the node started, the part is called at once, so that it does not keep
    /// a secret that the other parts have replaced.
    package func add(_ keys: [String], _ part: @escaping Part) {
        state.withLock { $0.keys += keys }
        follow { _, file in try part(file) }
    }

    /// Registers `part` to be called at every reload. Unlike `add`, it marks no further settings as reloadable.
    package func follow(_ part: @escaping RunningPart) {
        let missed = state.withLock { state -> (running: ClusterConfiguration, file: ClusterConfiguration)? in
            state.parts.append(part)
            return state.wasReloaded ? (state.running.current, state.last) : nil
        }
        // If the part rejects the reload that it has missed, it keeps its settings until a restart. That matches the
        // reload's report, which listed them as waiting because the part was not registered yet.
        if let missed, let change = try? part(missed.running, missed.file) { change() }
    }

    /// Registers a check whose warning appears in the report of a reload.
    package func warn(_ warning: @escaping Warning) { state.withLock { $0.warnings.append(warning) } }

    /// Runs `body`, and then unregisters the parts that it has added. After `vencejo bootstrap`, a node stops its
    /// components and starts new ones in the same process. The stopped ones must not be called at later reloads.
    package func scoped<Value>(_ body: () async throws -> Value) async rethrows -> Value {
        let before = state.withLock { ($0.keys, $0.parts, $0.warnings) }
        defer { state.withLock { ($0.keys, $0.parts, $0.warnings) = before } }
        return try await body()
    }

    /// Applies the settings that can change at run time. If a part rejects the configuration, throws its reason and
    /// changes nothing.
    package func apply(_ new: ClusterConfiguration) throws -> Outcome {
        let plan = try prepare(new)
        commit(plan)
        return plan.outcome
    }

    /// Has every part check the file, and changes nothing.
    func prepare(_ new: ClusterConfiguration) throws -> Plan {
        let before = state.withLock { $0 }
        let running = before.running.reloaded(from: new)
        let changes = try before.parts.map { try $0(running.current, new) }
        let outcome = Outcome(
            taken: new.differences(from: before.last).filter(before.keys.contains)
                + running.current.differences(from: before.running.current),
            waiting: new.differences(from: running.current).filter { !before.keys.contains($0) },
            obstacle: running.obstacle
        )
        let warnings = before.warnings.compactMap { $0(before.running.current, running.current) }
        return Plan(outcome: outcome, running: running, warnings: warnings, file: new, changes: changes)
    }

    /// Puts a plan from `prepare` into effect.
    func commit(_ plan: Plan) {
        // Parts that have registered since `prepare` are not in the plan, so they are prepared and applied below.
        let late = state.withLock { state -> ArraySlice<RunningPart> in
            state.last = plan.file
            state.running = plan.running
            state.wasReloaded = true
            return state.parts.dropFirst(plan.changes.count)
        }
        for change in plan.changes { change() }
        for part in late { (try? part(plan.running.current, plan.file))?() }
    }
}
