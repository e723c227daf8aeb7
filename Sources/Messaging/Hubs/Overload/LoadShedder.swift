import Primitives
import Rooms

/// How far the queues on a message's path are above their target.
package enum Pressure: Comparable, Sendable {
    case calm
    case mild
    case severe
}

/// Admits a shard's publishes by priority.
///
/// Command streams, logs and links must keep their order, so a critical message cannot overtake in them. They are kept
/// short instead. Low priority gets a small window. If there is pressure all the same, the rate of the lowest priority
/// is cut until it ends. Excess publishes of low priority are rejected. Those of normal and high priority only slow
/// their clients down. The highest priority in use is never limited, so a cluster with a single priority sheds nothing.
package final class LoadShedder {
    package struct Admission: Equatable, Sendable {
        package let priority: RoomPriority
        package var isRejected = false
        /// The client's input should wait for its turn (see `clientsToResume`).
        package var mustPause = false
    }

    private static let period = Interval.milliseconds(50)
    /// The net number of severe periods after which the limits reach normal priority.
    private static let patience = 8
    /// While the window bounds the queues, only this many periods of pressure in a row cut a rate. Shorter spells are
    /// mostly stalls, which a lower rate would not prevent.
    private static let longSpell = 4
    private static let lowestFirst: [RoomPriority] = [.low, .normal, .high]

    package private(set) var isEnabled = false
    package private(set) var rejected: UInt64 = 0
    /// The pressure on this shard's own event loop.
    package private(set) var loopPressure = Pressure.calm

    private var namespaces = NamespaceTable([])
    private var highest = RoomPriority.normal
    /// Indexed by priority.
    private var rates = LoadShedder.unlimited
    private var pressure = Pressure.calm
    private var strain = 0
    /// The periods since the last calm one or the last cut. Severe ones count twice.
    private var spell = 0
    private var window = AdaptiveWindow()
    private var isInFlightTight = false
    /// Rejections take time too, so beyond this number per tick, their clients are paused.
    private var rejectionsLeft = 0
    private var lastTick = Instant.zero
    private var periodStart = Instant.zero

    private static var unlimited: [AdaptiveRate] { [.infinity, 2000, 2000, 20].map { AdaptiveRate(floor: $0) } }

    package init() {}

    package func follow(_ namespaces: NamespaceTable) {
        self.namespaces = namespaces
        highest = namespaces.policies.map(\.priority).min() ?? .normal
        isEnabled = namespaces.policies.contains { $0.priority != highest }
        rates = LoadShedder.unlimited
        window = AdaptiveWindow()
        loopPressure = .calm
        isInFlightTight = false
    }

    /// All rooms count as normal while shedding is disabled.
    package func priority(of room: RoomName) -> RoomPriority { isEnabled ? namespaces.priority(of: room) : .normal }

    // MARK: Admission

    package func admit(_ room: RoomName, bytes: Int) -> Admission {
        let priority = priority(of: room)
        let row = Int(priority.rawValue)
        if priority == .low, isInFlightTight || !rates[row].hasTokens {
            rejected += 1
            rejectionsLeft -= 1
            return Admission(priority: .low, isRejected: true, mustPause: rejectionsLeft <= 0)
        }
        rates[row].take(1 + WorkBudget.units(bytes: bytes))
        return Admission(priority: priority, mustPause: priority != .low && !rates[row].hasTokens)
    }

    /// With more commands in flight on the node, a low-priority client must wait for its replies.
    package var lowPriorityWindow: Int { window.size }

    /// How many paused clients may continue on this tick. Never 0, so that none waits forever.
    package func clientsToResume(at priority: RoomPriority) -> Int {
        let rate = rates[Int(priority.rawValue)]
        guard rate.limit != nil else { return 256 }
        return max(4, Int(rate.tokens)) + (priority == .low ? max(0, rejectionsLeft) : 0)
    }

    package func isLimited(_ priority: RoomPriority) -> Bool {
        rates[Int(priority.rawValue)].limit != nil || priority == .low && (isInFlightTight || window.isBinding)
    }

    package var limited: [RoomPriority] { LoadShedder.lowestFirst.filter(isLimited) }

    // MARK: Control

    /// Some shard of some node is under pressure.
    package func note(_ reported: Pressure) { pressure = max(pressure, reported) }

    /// - Parameters:
    ///   - inFlight: the commands that the node has in flight.
    ///   - isInFlightTight: what is left of the in-flight budget is reserved for the priorities above low.
    package func tick(at now: Instant, loopPressure: Pressure = .calm, inFlight: Int = 0, isInFlightTight: Bool = false)
    {
        window.note(inFlight: inFlight)
        self.loopPressure = loopPressure
        self.isInFlightTight = isInFlightTight
        // A quarter of what is admitted in a tick. A fixed number could saturate a slow machine all by itself.
        let admitted = (rates[Int(RoomPriority.low.rawValue)].limit ?? .infinity) / 100
        rejectionsLeft = loopPressure == .calm ? Int(min(128, 8 + admitted / 4)) : 8
        for row in rates.indices { rates[row].refill(after: now - lastTick) }
        lastTick = now
        guard now - periodStart >= LoadShedder.period else { return }
        for row in rates.indices { rates[row].endPeriod(of: now - periodStart) }
        strain = max(0, min(LoadShedder.patience, strain + (pressure == .severe ? 2 : 0) - 1))
        window.endPeriod(isCalm: pressure == .calm)
        adjustRates()
        periodStart = now
        pressure = .calm
    }

    private func adjustRates() {
        spell += pressure == .severe ? 2 : 1
        if pressure == .calm {
            raiseHighest()
        } else if window.isOverrun || strain == LoadShedder.patience {
            cutLowest(to: pressure == .severe ? 0.6 : 0.8)
        } else if spell >= LoadShedder.longSpell {
            cutLowest(to: pressure == .severe ? 0.7 : 0.9)
        }
    }

    private func raiseHighest() {
        spell = 0
        if let row = rates.firstIndex(where: \.isBinding) { rates[row].raise() }
    }

    private func cutLowest(to share: Double) {
        spell = 0
        for priority in LoadShedder.lowestFirst where priority > highest {
            // The flood may enter through another shard, which needs a moment to cut it.
            guard priority == .low || isLimited(priority) || strain == LoadShedder.patience else { continue }
            if rates[Int(priority.rawValue)].cut(to: share) { return }
        }
    }
}
