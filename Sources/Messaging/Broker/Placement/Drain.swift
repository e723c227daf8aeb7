import Primitives

/// Takes a node out of service and back. A drain first hands the node's leaderships to other nodes, and gives load
/// balancers time to notice that it is not ready. It then asks its clients to reconnect elsewhere, evenly over part of
/// the budget. When the budget is over, the remaining connections are closed.
///
/// This type only decides the order and the pace, from counts and the time. The node carries out the directives.
package struct Drain: Sendable {
    package enum Phase: String, CaseIterable, Sendable {
        case serving
        case handingOver = "handing over"
        case movingClients = "moving clients"
        /// No client is left. The node stays in this phase until it exits or returns to service.
        case empty
    }

    package struct Plan: Equatable, Sendable {
        /// The time for the whole drain. The leaderships may take up to half of it.
        package var budget: Interval
        /// The time over which the clients are asked to leave, once the leaderships are gone.
        package var spread: Interval
        /// How long the node still admits clients, within half of the budget. See `BalancerWatch`.
        package var delay: Interval
        /// No other node can take the clients, so waiting for them would only prolong the outage.
        package var isAlone: Bool

        package init(budget: Interval, spread: Interval, delay: Interval = .zero, isAlone: Bool = false) {
            self.budget = budget
            self.spread = spread
            self.delay = delay
            self.isAlone = isAlone
        }
    }

    /// What the node still carries.
    package struct Load: Equatable, Sendable {
        /// Leaderships that another node could take over.
        package var leaderships: Int
        package var clients: Int

        package init(leaderships: Int = 0, clients: Int = 0) {
            self.leaderships = leaderships
            self.clients = clients
        }
    }

    package enum Directive: Equatable, Sendable {
        /// Give up leaderships, and keep no HTTP connection open after its response. `retire` follows.
        case resign
        /// Give up leaderships, and accept no new clients.
        case retire
        /// Ask this many more clients to leave.
        case move(Int)
        /// Close the remaining connections.
        case cut
        /// Accept leaderships and clients again.
        case serve
    }

    /// The least number of clients asked per second, so that a few clients need not take the whole spread.
    package static let slowestPace: UInt64 = 200
    /// By this time, a request has timed out.
    private static let exitTimeout = Interval.seconds(5)

    package private(set) var phase = Phase.serving
    package private(set) var plan = Plan(budget: .zero, spread: .zero)
    /// When the drain began. Nil while the node serves.
    package private(set) var began: Instant?
    /// The budget ended before the last client had left.
    package private(set) var wasCut = false
    private var movingSince = Instant.zero
    private var clients = 0
    private var asked = 0
    /// True until the `retire` that follows a delay.
    private var admitsClients = false
    /// When the node closed its listeners to exit.
    private var closedAt: Instant?
    /// When whoever stops the node runs out of patience.
    private var exitBy = Instant.distantFuture

    package init() {}

    /// Begins a drain. If one is already in progress, it keeps its plan.
    package mutating func begin(_ plan: Plan, now: Instant, into directives: inout [Directive]) {
        guard phase == .serving else { return }
        self = Drain()
        self.plan = plan
        if plan.delay > .zero {
            // The clients keep the same share of the time that is left after the delay.
            let share = max(0.5, 1 - Double(plan.delay.nanoseconds) / Double(max(1, plan.budget.nanoseconds)))
            self.plan.spread = Interval(nanoseconds: UInt64(Double(plan.spread.nanoseconds) * share))
        }
        began = now
        phase = .handingOver
        admitsClients = plan.delay > .zero
        directives.append(admitsClients ? .resign : .retire)
    }

    /// Shortens the drain in progress, so that it ends within `budget` from now.
    package mutating func hasten(within budget: Interval, now: Instant) {
        guard let began else { return }
        exitBy = now + budget
        plan.budget = min(plan.budget, now + budget - began)
        plan.spread = min(plan.spread, plan.budget)
    }

    /// Returns the node to service from any phase.
    package mutating func cancel(into directives: inout [Directive]) {
        guard phase != .serving else { return }
        self = Drain()
        directives.append(.serve)
    }

    /// Advances the drain as far as the load allows. Call it every few milliseconds until the phase is `empty`.
    package mutating func step(_ load: Load, now: Instant, into directives: inout [Directive]) {
        guard let began else { return }
        let spent = now - began
        if admitsClients {
            guard spent >= plan.delay || spent * 2 >= plan.budget else { return }
            admitsClients = false
            // The next call counts the clients that were admitted until now.
            return directives.append(.retire)
        }
        if phase == .handingOver, load.leaderships == 0 || spent * 2 >= plan.budget {
            phase = .movingClients
            movingSince = now
            clients = load.clients
        }
        guard phase == .movingClients else { return }
        if load.clients == 0 {
            phase = .empty
        } else if spent >= plan.budget {
            // Only once: the connections are gone by the next call.
            if !wasCut { directives.append(.cut) }
            wasCut = true
        } else {
            let due = due(after: now - movingSince)
            guard due > asked else { return }
            directives.append(.move(due - asked))
            asked = due
        }
    }

    /// How much of the budget a busy Redis client that is asked to leave now may take to find a good moment.
    package func patience(at now: Instant) -> Interval {
        guard let began else { return Interval(nanoseconds: .max) }
        if plan.isAlone { return .zero }
        return Interval(nanoseconds: (max(now, began + plan.budget) - now).nanoseconds / 2)
    }

    /// For an empty node that has closed its listeners. It may exit once it has answered its last requests and the
    /// cluster has everything that it accepted, or when that takes too long.
    package mutating func mayExit(isBusy: Bool, now: Instant) -> Bool {
        guard isBusy else { return true }
        closedAt = closedAt ?? now
        return now >= exitBy || now - (closedAt ?? now) >= Drain.exitTimeout
    }

    /// Returns how many clients should have been asked by now: evenly over the spread, but at least at the slowest
    /// pace. At the end of the spread, all of them.
    private func due(after elapsed: Interval) -> Int {
        guard elapsed < plan.spread else { return .max }
        let milliseconds = elapsed.milliseconds
        let evenly = UInt64(clients) &* milliseconds / max(1, plan.spread.milliseconds)
        return Int(clamping: max(evenly, Drain.slowestPace &* milliseconds / 1000))
    }
}
