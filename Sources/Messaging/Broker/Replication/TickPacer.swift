import Hubs
import PeerProtocol
import Primitives

/// Decides how long an idle shard may go without a tick.
///
/// A shard is idle if it has no sessions and all its groups are quiet. It then ticks once per keepalive. After several
/// seconds without input, all retries have run out too, and it falls asleep: it ticks about once a second. Shard 0
/// watches the peers for the others, so it runs light ticks in between. It also reports quotas and the disk's watermark
/// for them, so it does not pause at all while any of them is busy.
///
/// Sleeping shards tick at multiples of the cluster's time. They all wake together, and a keepalive carries the TCP
/// acknowledgement of the one that has just arrived.
final class TickPacer {
    private let context: ShardContext
    private let quiescence: Quiescence
    // Copies, because computing them copies the settings.
    private let idleTick: Interval
    private let lightTick: Interval
    private let sleepTick: Interval

    private var lastInput: Instant
    private var lastTick: Instant
    /// The pause that the last tick allowed.
    private var planned = Interval.zero
    /// When the next full tick is due. Nil unless the shard is asleep.
    private var sleepsUntil: Instant?
    private var nextBusyReport = Instant.zero
    /// On shard 0: when the other shards' last report expires.
    private var othersBusyUntil = Instant.zero

    private static let busyInterval = Interval.seconds(1)

    init(_ context: ShardContext, quiescence: Quiescence) {
        self.context = context
        self.quiescence = quiescence
        idleTick = context.settings.idleTick
        lightTick = context.settings.lightTick
        sleepTick = lightTick * (context.settings.quiesceAfter.nanoseconds / lightTick.nanoseconds + 1)
        lastInput = context.now
        lastTick = context.now
    }

    func noteInput() {
        lastInput = context.now
        sleepsUntil = nil
        planned = min(planned, idleTick)
    }

    func note(_ message: PeerMessage) {
        switch message {
        // Idle nodes exchange these too.
        case .keepalive, .pulse, .owners, .quiesce, .digestRequest, .digest: break
        case .loads(let loads) where loads.isEmpty: break
        default: noteInput()
        }
    }

    func note(_ message: ShardMessage) {
        noteInput()
        if case .busy = message { (othersBusyUntil, planned) = (context.now + TickPacer.busyInterval * 2, .zero) }
    }

    /// Zero unless the shard is idle.
    var pause: Interval { planned > .zero && isIdle ? planned : .zero }
    var isTickDue: Bool { context.now - lastTick >= pause }
    var isAsleep: Bool { sleepsUntil != nil }
    var needsFullTick: Bool { context.now + slack >= sleepsUntil ?? .zero || !isIdle }

    /// Plans the pause after a full tick.
    func plan(maySleep: Bool, needsLightTicks: Bool) {
        lastTick = context.now
        sleepsUntil = nil
        guard isIdle else {
            lastInput = context.now
            planned = .zero
            return reportBusy()
        }
        if context.now < othersBusyUntil {
            planned = .zero
        } else if maySleep, context.now - lastInput >= context.settings.quiesceAfter * 5,
            context.settings.shard == 0 || context.peers.areVouchedFor,
            !quiescence.expires(by: context.now + sleepTick), !hasDeadline(within: sleepTick * 2), !hasPacedWork
        {
            sleepsUntil = context.now + untilMultiple(of: sleepTick)
            sleepOn(needsLightTicks: needsLightTicks)
        } else {
            planned = hasDeadline(within: idleTick * 2) ? .zero : min(idleTick, untilSuspicion)
        }
    }

    /// Plans the pause after a light tick.
    func sleepOn(needsLightTicks: Bool) {
        lastTick = context.now
        let period = needsLightTicks || context.settings.shard == 0 ? lightTick : sleepTick
        planned = min(untilMultiple(of: period), untilSuspicion, (sleepsUntil ?? .zero) - context.now)
    }

    private func reportBusy() {
        guard context.settings.shard > 0, context.now >= nextBusyReport else { return }
        nextBusyReport = context.now + TickPacer.busyInterval
        context.post(.busy, to: 0)
    }

    private var isIdle: Bool { context.hub.sessionCount == 0 && quiescence.awake.isEmpty && quiescence.arePeersSteady }

    /// A tick that is early by less than this counts as being on time.
    private var slack: Interval { Interval(nanoseconds: lightTick.nanoseconds / 16) }

    private func untilMultiple(of period: Interval) -> Interval {
        let phase = (Interval.milliseconds(context.wall).nanoseconds &+ slack.nanoseconds) % period.nanoseconds
        return Interval(nanoseconds: period.nanoseconds - phase) + slack
    }

    /// The time until shortly before a peer that stays silent is suspected.
    private var untilSuspicion: Interval {
        var heard = Instant.distantFuture
        if !context.peers.areVouchedFor { for peer in context.peers { heard = min(heard, peer.lastHeard) } }
        return heard + Interval(nanoseconds: context.settings.suspectAfter.nanoseconds / 20 * 19) - context.now
    }

    /// Work that writes nothing for a while leaves the groups quiet, but would crawl at one step per second.
    private var hasPacedWork: Bool {
        context.roomInvalidator?.needsTicks == true
            || quiescence.awakeOrLeading.contains { $0.roomOwner?.needsTicks == true }
    }

    private func hasDeadline(within interval: Interval) -> Bool {
        let time = context.wall + interval.milliseconds
        return quiescence.awakeOrLeading.contains { $0.isServing && $0.owner?.hasDeadline(by: time) == true }
    }
}
