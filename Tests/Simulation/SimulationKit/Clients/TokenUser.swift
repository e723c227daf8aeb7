import Broker
import ClientProtocol
import PeerProtocol
import Primitives

/// A browser that connects with old and new tokens of its user. Its node has to refuse and close it according to the
/// revocations that the node has applied, and not otherwise. It leaves when the faults end.
final class TokenUser: CentrifugoClient {
    private let user: String
    /// Nil if the token does not say.
    private var issued: Timestamp?
    private var isAdmitted = false
    /// The user's revocations at the node, from the start of the connection on. 0 stands for none.
    private var applied: [Timestamp] = []
    /// The latest one that any node has applied, and that was therefore committed.
    private var latest: Timestamp = 0
    /// The start of the node's pause in which the browser has sent a command that is still unanswered.
    private var askedInPause: Instant?

    init(_ simulation: Simulation, user: String) {
        self.user = user
        super.init(simulation)
    }

    override func begin() { step() }
    override var isEstablished: Bool { isAdmitted }

    override func forgetSession() {
        isAdmitted = false
        askedInPause = nil
    }

    override func windDown() {
        super.windDown()
        moveAway()
    }

    private func revocation(in records: ClusterRecords?) -> Timestamp {
        records?.revocations[Array(user.utf8)]?.since ?? 0
    }

    private func isCovered(by revocation: Timestamp) -> Bool { revocation > 0 && issued ?? 0 <= revocation }

    /// The node's last absence, if it has to learn of this user's revocation before it goes on.
    private var missedRevocation: Absence? {
        connection?.node.absence.flatMap { $0.isBinding && isCovered(by: revocation(in: $0.records)) ? $0 : nil }
    }

    private func step() {
        guard !isStopped else { return }
        if connection == nil {
            let now = simulation.primary.nodes[0].wall
            issued = random.pick([issued, now, now, latest, latest + 1, nil] as [Timestamp?])
            let token = issued.map { "\(user).\($0)" } ?? user
            dial(#"{"token":"\#(token)"}"#)
            applied = [revocation(in: connection?.node.records.known)]
        } else if isAdmitted, isCovered(by: applied.last ?? 0) {
            // The node has closed the session, so this gets no reply.
            say(#"{"id":2,"unsubscribe":{"channel":"hall"}}"#)
        } else if isAdmitted, let node = connection?.node, node.isPaused {
            if askedInPause == nil {
                askedInPause = node.pausedAt.time
                say(#"{"id":4,"unsubscribe":{"channel":"hall"}}"#)
            }
        } else if random.chance(1, in: 30) {
            moveAway()
        }
        after(random.around(.milliseconds(30)) + .milliseconds(1)) { [unowned self] in step() }
    }

    func recordsChanged(at node: SimulatedNode) {
        let time = revocation(in: node.records.known)
        latest = max(latest, time)
        if connection?.node === node, time != applied.last { applied.append(time) }
    }

    override func handle(_ message: ServerMessage.Content) {
        switch message {
        case .reply(id: 1, .success):
            isAdmitted = true
            if applied.allSatisfy(isCovered) { fail("was admitted") }
            if isCovered(by: revocation(in: connection?.node.recordsAtJoin)), !simulation.mayHaveLostWrites {
                fail("was admitted by a node that joined after its revocation")
            }
            say(#"{"id":3,"subscribe":{"channel":"room-0"}}"#)
        case .reply(id: 1, .failure(let error)):
            if error.code == ClientError.tokenExpired.code, !applied.contains(where: isCovered) { fail("was refused") }
            moveAway()
        case .reply(id: 3, _): break
        case .reply(id: 4, _):
            guard askedInPause.take() == connection?.node.pausedAt.time, missedRevocation != nil else { return }
            fail("was served by a node that had been away")
        case .reply: fail("is still served")
        case .push(_, .publication(let publication)):
            guard let absence = missedRevocation, messageNumber(json: publication.data) >= absence.firstMessage
            else { return }
            fail("got a message that was published while its node was away")
        case .ping, .push: break
        }
    }

    /// A new revocation ends open connections, whenever their tokens were issued.
    override func wasExpelled() {
        simulation.sometimes.note(.revokedUserClosed)
        if connection?.node.absence?.isBinding == true { simulation.sometimes.note(.revokedWhileAway) }
        if applied.dropFirst().allSatisfy({ $0 == 0 }) { fail("was closed") }
    }

    private func fail(_ what: String) {
        simulation.fail(
            "browser \(number) of \(user) \(what), with a token of \(issued ?? 0) and revocations \(applied)"
        )
    }

    override func check(in cluster: SimulatedCluster) {
        let nodes = simulation.clusters.flatMap(\.nodes).filter { !$0.isOutside && !$0.isAbandoned }
        simulation.wait(.seconds(60), "the revocation of \(user) is in force on every node") {
            let wanted = simulation.mayHaveLostWrites ? revocation(in: cluster.latestControl?.records) : latest
            return nodes.allSatisfy { $0.isOutside || revocation(in: $0.records.known) >= wanted }
        }
    }
}

/// An operator who runs `vencejo revoke` on any node of either region, and checks the nodes that are said to have the
/// earlier revocations.
final class Revoker: Client {
    private let users: [String]
    private var random: Xoshiro256

    init(_ simulation: Simulation, users: [String]) {
        self.users = users
        random = simulation.clientRandom.split()
        super.init(simulation)
    }

    override func begin() {
        after(random.around(.milliseconds(300))) { [unowned self] in
            guard !isStopped else { return }
            revoke(Array(random.pick(users).utf8), at: random.pick(simulation.clusters.flatMap(\.nodes)))
            begin()
        }
    }

    private func revoke(_ user: [UInt8], at node: SimulatedNode) {
        guard node.isRunning, node.brokers[0].placement != nil else { return }
        let known = node.records.known
        let record = known.revocations.newRevocation(of: user, for: .seconds(30 * 86_400), at: node.wall)
        // Another user's revocation ends during the run, so that the control leader removes it.
        let brief = RevocationRecord(since: node.wall, until: node.wall + 1000)
        let rows: [ClusterRecords.Change.Row] = [
            .revocation(of: user, record), .revocation(of: Array("passer-by \(known.revision)".utf8), brief),
        ]
        let change = ClusterRecords.Change(revision: known.revision, rows: rows)
        let request = NodeEvent.edge(shard: 0) { [unowned self] _ in
            node.brokers[0].requestControl(1, .write(change))
            checkSpread(of: known.revision, from: node)
        }
        node.cluster.schedule(node, request, after: .zero)
    }

    private func checkSpread(of revision: UInt64, from node: SimulatedNode) {
        let lives = node.cluster.nodes.map(\.life)
        node.brokers[0].awaitMembers(withRecords: revision) { [unowned self, unowned node] spread in
            // A node that has restarted has older records until it has read its log.
            guard lives == node.cluster.nodes.map(\.life) else { return }
            // A restored majority can take back records that a running node has confirmed.
            guard !simulation.mayHaveLostWrites else { return }
            let members = node.brokers[0].control.members.filter { !spread.unreached.contains($0.name) }
            for other in node.cluster.nodes
            where other !== node && other.isRunning && members.contains(where: { $0.id == other.id }) {
                guard other.brokers[0].control.records.revision < revision else { continue }
                simulation.fail("node \(other.id) is said to have revision \(revision) of the records, but lacks it")
            }
        }
    }
}
