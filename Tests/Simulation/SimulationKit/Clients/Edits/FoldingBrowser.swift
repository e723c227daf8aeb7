import Broker
import ClientProtocol
import JSON
import PeerProtocol
import Primitives
import Rooms

/// A page with a folded subscription. It reconnects, reloads and reads slowly now and then, and must always have the
/// messages that have not changed since its position.
final class FoldingBrowser: CentrifugoClient {
    /// It only wants the messages with a certain tag, and their changes. Editors add and remove that tag.
    private let isFiltered: Bool
    private var isSubscribed = false
    private var hasLeft = false
    private var position: Position?
    /// The text is nil after a removal.
    private var messages: [UInt64: (version: UInt64, text: String?)] = [:]
    private var hasReadFolded = false
    private var slowUntil = Instant.zero
    private var nextDial = Instant.zero

    init(_ simulation: Simulation, isFiltered: Bool) {
        self.isFiltered = isFiltered
        super.init(simulation)
    }

    override func begin() { step() }
    override var isEstablished: Bool { isSubscribed }
    override func forgetSession() { isSubscribed = false }
    override var state: String {
        let end = simulation.primary.lastOffset(of: EditModel.room)
        return "folding browser, \(isSubscribed ? "" : "not ")subscribed, at \(position?.offset ?? 0) of \(end)"
    }

    override var readingPause: Interval {
        let pause = super.readingPause
        return !isStopped && slowUntil > simulation.now ? slowUntil - simulation.now + pause : pause
    }

    private func step() {
        guard !hasLeft else { return }
        if connection == nil {
            if simulation.now >= nextDial { dial() }
        } else if !isStopped, random.chance(1, in: 15) {
            moveAway()
            if random.chance(1, in: 3) { position = nil }
        } else if !isStopped, random.chance(1, in: 10) {
            slowUntil = simulation.now + random.milliseconds(20...400)
        }
        after(random.around(.milliseconds(30)) + .milliseconds(1)) { [unowned self] in step() }
    }

    /// Leaves afterwards, so that `LifecycleCheck` need not know it.
    override func check(in cluster: SimulatedCluster) {
        defer {
            hasLeft = true
            moveAway()
        }
        // A namespace only becomes editable once most members have the same file.
        let isAgreed = cluster.latestControl?.agreed?.settings.namespaces.hasEditableRooms == true
        let mayLackMajority = simulation.scenario.has(.reloads) || cluster.nodes.contains(where: \.isAbandoned)
        guard cluster.isUpgraded, isAgreed || !mayLackMajority else { return }
        simulation.wait(.seconds(60), "browser \(number) has all folded messages") {
            guard isSubscribed, let head = cluster.head(of: EditModel.room) else { return false }
            if isFiltered {
                let model = simulation.edits.history(of: head.epoch)
                return head.next == 1
                    || position?.epoch == head.epoch && missingVersion(in: model, upTo: model.end) == nil
            }
            return head.next == 1 || position == Position(epoch: head.epoch, offset: head.next - 1)
        }
        if hasReadFolded { simulation.sometimes.note(.foldedExact) }
    }

    // MARK: Receiving

    override func handle(_ message: ServerMessage.Content) {
        switch message {
        case .reply(id: 1, .success), .push(_, .unsubscribe): subscribe()
        case .reply(_, .success(let reply)): subscribed(reply)
        case .reply(_, .failure):
            moveAway()
            // The room may never become editable, and a stream of reconnects would keep the cluster from settling.
            if isStopped { nextDial = simulation.now + .seconds(5) }
        case .push(_, .publication(let publication)): take(publication)
        case .push(_, .gap), .push(_, .dropped):
            if isSubscribed { simulation.fail("browser \(number) goes on after it has missed changes") }
        case .ping, .push(_, .other): break
        }
    }

    private func subscribe() {
        isSubscribed = false
        let from = position.map { #","recover":true,"offset":\#($0.offset),"epoch":"\#(String($0.epoch, radix: 16))""# }
        let room = EditModel.room
        let data = #"{"vencejo.folded":true,"vencejo.filter_changes":\#(isFiltered)}"#
        let filter = isFiltered ? #","tf":{"key":"even","cmp":"eq","val":"true"}"# : ""
        say(#"{"id":2,"subscribe":{"channel":"\#(room)","data":\#(data)\#(filter)\#(from ?? "")}}"#)
    }

    private func subscribed(_ reply: ServerMessage.Reply) {
        isSubscribed = true
        let epoch = reply.epoch ?? 0
        let model = simulation.edits.history(of: epoch)
        if reply.recovered, let last = position?.offset {
            position = Position(epoch: epoch, offset: last)
        } else {
            let mayRestart = model.retention > 0 || simulation.mayHaveLostWrites || simulation.scenario.has(.standby)
            if let last = position, last.offset > model.floor, !mayRestart {
                simulation.fail("browser \(number) cannot go on from \(last), although nothing has expired")
            }
            position = Position(epoch: epoch, offset: reply.offset)
            messages = [:]
        }
        compare(with: model)
        for publication in reply.publications { take(publication) }
    }

    private func take(_ publication: ServerMessage.Publication) {
        let version = publication.offset
        guard isSubscribed, let last = position, version > last.offset else {
            return simulation.fail("browser \(number) got version \(version) out of turn")
        }
        let tags: JSONMembers? = publication.tags.isEmpty ? nil : try? JSONMembers(publication.tags)
        let kind = tags?.string("vencejo.change")
        let message = UInt64(tags?.string("vencejo.message") ?? "") ?? version
        var text: String? = EditModel.text(publication.data)
        if kind == "append" { text = (messages[message]?.text ?? "?") + (text ?? "") }
        if kind == "remove" { text = nil }
        if kind == "folded" { hasReadFolded = true }
        let model = simulation.edits.history(of: last.epoch)
        // Feature level 6 brings back earlier messages, which a page that was already open does not have. After a
        // reconnect, a filter lets the changes to all earlier messages pass.
        let isForeign = isFiltered && kind != nil && kind != "folded"
        if messages[message] == nil, isForeign || kind == "append" && message <= model.floor {
            position = Position(epoch: last.epoch, offset: version)
            return
        }
        guard let step = model[version], step.message == message, step.text == text else {
            return simulation.fail("browser \(number) has a wrong message \(message) at version \(version)")
        }
        messages[message] = (version, text)
        position = Position(epoch: last.epoch, offset: version)
        compare(with: model)
    }

    /// A current version up to this offset that the page should have, and lacks.
    private func missingVersion(in model: EditHistory, upTo end: UInt64) -> UInt64? {
        model.versions(at: model.end).first { version in
            guard version <= end, let step = model[version], step.message > model.floor else { return false }
            let matches = step.text != nil && step.tags.contains(Array(#""even":"true""#.utf8))
            let isWanted = !isFiltered || matches || messages[step.message] != nil
            return isWanted && messages[step.message]?.version != version
        }
    }

    private func compare(with model: EditHistory) {
        let end = position?.offset ?? 0
        if let version = missingVersion(in: model, upTo: end) {
            return simulation.fail("browser \(number) at \(end) lacks version \(version)")
        }
        for (message, held) in messages.sorted(by: { $0.key < $1.key }) {
            var latest = held.version
            while let next = model[latest]?.replacedAt, next < .max { latest = next }
            guard latest > held.version, latest <= end else { continue }
            return simulation.fail("browser \(number) at \(end) still has version \(held.version) of \(message)")
        }
    }
}
