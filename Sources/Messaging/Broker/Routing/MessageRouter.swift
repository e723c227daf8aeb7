import DequeModule
import Hubs
import Keys
import PeerProtocol
import Primitives
import Raft
import Rooms

/// Dispatches messages from nodes, shards and the hub to the part of the broker that handles them.
final class MessageRouter {
    /// Swapped with the hub's requests while these are routed, so that a turn allocates nothing.
    private var currentRequests: [(shard: Int, request: RoomRequest)] = []

    private let context: ShardContext
    private let driver: RaftDriver
    private let keys: KeyAccess
    private let peerMonitor: PeerMonitor
    private let timekeeper: Timekeeper
    private let controlFollower: ControlFollower
    private let controlAgent: ControlAgent
    private let controlCatchUp: ControlCatchUp
    private let memberships: MembershipChanges
    private let replicaCount: ReplicaCount
    private let digests: DigestMaker
    private let comparison: ReplicaComparison
    private let load: LoadMonitor
    private let overload: OverloadMonitor

    init(
        _ context: ShardContext,
        driver: RaftDriver,
        keys: KeyAccess,
        peerMonitor: PeerMonitor,
        timekeeper: Timekeeper,
        controlFollower: ControlFollower,
        controlAgent: ControlAgent,
        controlCatchUp: ControlCatchUp,
        memberships: MembershipChanges,
        replicaCount: ReplicaCount,
        digests: DigestMaker,
        comparison: ReplicaComparison,
        load: LoadMonitor,
        overload: OverloadMonitor
    ) {
        self.context = context
        self.driver = driver
        self.keys = keys
        self.peerMonitor = peerMonitor
        self.timekeeper = timekeeper
        self.controlFollower = controlFollower
        self.controlAgent = controlAgent
        self.controlCatchUp = controlCatchUp
        self.memberships = memberships
        self.replicaCount = replicaCount
        self.digests = digests
        self.comparison = comparison
        self.load = load
        self.overload = overload
    }

    // MARK: From nodes, including this one

    func receive(_ message: PeerMessage, from node: NodeID) {
        switch message {
        // For Raft groups.
        case .raft(let group, let raftMessage): receive(raftMessage, to: group, from: node)
        case .quiesce(let group, let term, let lastIndex):
            driver.quiescence.receiveRequest(for: group, term: term, lastIndex: lastIndex, from: node)
        case .wake(let group): context.replicas[group].map(driver.quiescence.wakeLocally)
        case .snapshotChunk(let chunk): context.replicas[chunk.group]?.receiver.receive(chunk, from: node)
        case .snapshotProgress(let group, let index, let received):
            context.replicas[group]?.sender.noteProgress(of: node, index: index, received: received)
        case .snapshotRequest(let group): context.replicas[group]?.sender.receiveRequest(from: node)
        case .replaying(let group, let isOn):
            context.replicas[group]?.replay.hear(node, isReplaying: isOn, at: context.now)
        case .retireRequest(let group):
            if let replica = context.replicas[group] { memberships.receiveRetireRequest(replica, from: node) }
        case .retire(let group, let version, let term):
            if let replica = context.replicas.retire(group, version: version, term: term) {
                memberships.removed(replica)
            }

        case .digestRequest(let group, let index, let from):
            digests.answerRequest(group, at: index, from: from, for: node)
        case .digest(let digest): comparison.receive(digest, from: node)
        case .outvoted(let group, let index):
            // The replica may have been replaced in the meantime.
            guard let replica = context.replicas[group], replica.raft.leader == node, replica.digestIndex == index
            else { return }
            replica.markDamaged()

        // For owners.
        case .publish(let stream):
            let group = GroupID(partition: stream.partition)
            if let owner = context.replicas[group]?.owner, owner.isServing {
                owner.receive(stream, from: node)
            } else {
                context.send(stream.refusal(owner: otherOwner(stream.partition)), to: node)
            }
        case .announce(let partition, let room, let body):
            context.replicas.roomOwner(serving: partition)?.announce(room, body)
        case .announceCounted(let partition, let token, let room, let body):
            guard let receivers = context.replicas.roomOwner(serving: partition)?.announce(room, body) else { return }
            context.send(.received(partition, token: token, UInt32(clamping: receivers)), to: node)
        case .offer(let partition, let token, let room, let body):
            context.replicas.roomOwner(serving: partition)?.offers.take(body, in: room, token: token, from: node)
        case .inquiry(let partition, let token, let room):
            context.replicas.roomOwner(serving: partition)?.offers.take(nil, in: room, token: token, from: node)
        case .fetch(let request):
            if let owner = context.replicas.roomOwner(serving: request.partition) {
                owner.receive(request, from: node)
            } else {
                context.send(request.reply(.notOwner(otherOwner(request.partition))), to: node)
            }
        case .uninterested(let partition, let room):
            context.replicas.roomOwner(serving: partition)?.remove(node, from: room)
        case .acknowledge(let partition, let updates):
            context.replicas.roomOwner(serving: partition)?.cursors.receive(updates, from: node)
        case .subscribers(let partition, let token, let counts):
            context.replicas.roomOwner(serving: partition)?.receive(counts, token: token, from: node)
        case .patterns(let partition, let token, let counts):
            context.replicas.roomOwner(serving: partition)?.receive(counts, token: token, from: node)
        case .patternChanges(let partition, let token, let changes):
            context.replicas.roomOwner(serving: partition)?.receive(changes, token: token, from: node)
        case .channelQuery(let partition, let token, let query):
            context.replicas.roomOwner(serving: partition)?.receive(query, token: token, from: node)
        case .keyRead(let read):
            if let owner = context.replicas.keyOwner(serving: read.partition) {
                owner.note(read.relay.run, of: node)
                let requester = KeyOwner.Read.Requester.relay(node, token: read.token)
                owner.reads.take(KeyOwner.Read(requester: requester, relay: read.relay, batch: read.batch))
            } else {
                let status = KeyReadReply.Status.notOwner(otherOwner(read.partition))
                let reply = KeyReadReply(partition: read.partition, token: read.token, status: status)
                context.send(.keyReadReply(reply), to: node)
            }

        case .trackKeys(let partition, let isOn): context.replicas.keyOwner(serving: partition)?.track(node, isOn)

        // For relays.
        case .published(let results): context.relays[rooms: results.partition]?.receive(results)
        case .publishRefused(let refusal): context.relays[refusal.partition]?.receive(refusal, from: node)
        case .fetched(let reply): context.relays[rooms: reply.partition]?.receive(reply, from: node)
        case .publications(let partition, let room, let epoch, let publications):
            context.relays[rooms: partition]?.receive(room, epoch, publications, from: node)
        case .marked(let partition, let user, let summary):
            context.relays[rooms: partition]?.receive(.marked(user, summary), about: summary.room, from: node)
        case .prefixesMissed(let partition): context.relays[rooms: partition]?.receive(.missed, about: nil, from: node)
        case .noted(let partition, let token):
            context.relays[rooms: partition]?.receive(.noted, to: token, from: node)
        case .received(let partition, let token, let count):
            context.relays[rooms: partition]?.receive(.received(Int(count)), to: token, from: node)
        case .wanted(let partition, let token):
            context.relays[rooms: partition]?.receive(.wanted, to: token, from: node)
        case .channelReply(let partition, let token, let reply):
            context.relays[rooms: partition]?.receive(.channels(reply), to: token, from: node)
        case .keyResults(let results): context.relays[keys: results.partition]?.receive(results)
        case .keyReadReply(let reply): context.relays[keys: reply.partition]?.receive(reply, from: node)
        case .keyServed(let served): context.relays[keys: served.partition]?.receive(served)
        case .keysChanged(let changed): context.relays[keys: changed.partition]?.receive(changed)
        case .keyShortcuts(let run):
            context.replicas[GroupID(partition: run.partition)]?.keyOwner?.follower.receive(run, from: node)
        case .owners(let list):
            for row in list {
                context.relays[row.partition]?.note(node, term: row.term)
                driver.quiescence.noteClaim(to: row.partition, term: row.term, by: node)
            }

        case .copies(let counts): replicaCount.receive(counts)
        case .presence(let partition, let message): receive(message, about: partition, from: node)
        case .signal(let partition, let signal): receive(signal, about: partition, from: node)

        // Between nodes. The node itself handles operators' requests and quotas.
        case .keepalive: peerMonitor.receiveKeepalive(from: node)
        case .adminRequest, .adminReply, .quotaUsage, .emulation: break
        case .standing(let mayLead): peerMonitor.noteEligibility(of: node, mayLead: mayLead)
        case .overloaded(let isSevere): overload.receiveReport(isSevere: isSevere)
        case .pulse(let pulse): timekeeper.receivePulse(pulse, from: node)
        case .loads(let loads): controlAgent.controlLeader?.receive(loads, from: node)
        case .settings(let shared): controlAgent.controlLeader?.receive(shared, from: node)
        case .controlRequest(let token, let request): controlAgent.receive(request, token: token, from: node)
        case .controlReply(let token, let reply): controlAgent.receive(reply, token: token)
        case .recordsQuery(let token): controlCatchUp.answerQuery(token, from: node)
        case .recordsReply(let token, let revision):
            controlCatchUp.receive(revision: revision, token: token, from: node)
        }
    }

    @inline(__always)
    func receive(_ message: RaftMessage, to group: GroupID, from node: NodeID) {
        if group == .control { controlCatchUp.noteLeaderCommit(in: message) }
        driver.receive(message, to: group, from: node)
    }

    private func receive(_ signal: RelaySignal, about partition: PartitionID, from node: NodeID) {
        switch signal {
        case .registered, .paused:
            guard let owner = context.replicas[GroupID(partition: partition)]?.owner, owner.isServing else { return }
            owner.receive(signal, from: node)
        case .pause(let round): context.relays[partition]?.pause(round: round, by: node)
        case .resume: context.relays[partition]?.resume(by: node)
        case .busy: context.relays[partition]?.noteBusy(node)
        }
    }

    private func receive(_ message: PresenceMessage, about partition: PartitionID, from node: NodeID) {
        switch message {
        case .toOwner(let message):
            // A node that has just started may not know all members of the cluster yet. The relay asks again.
            guard context.control.isFounded else { return }
            context.replicas.roomOwner(serving: partition)?.neededPresence.receive(message, from: node)
        case .toRelay(let message):
            guard let relay = context.relays[rooms: partition], relay.owner == node else { return }
            relay.neededPresence.receive(message)
        }
    }

    /// Returns the node that claims the partition. Nil if that is this node, because it does not serve the partition.
    private func otherOwner(_ partition: PartitionID) -> NodeID? {
        let node = context.relays[partition]?.claimant
        return node == context.settings.node ? nil : node
    }

    // MARK: From shards, including this one

    func handle(_ message: consuming ShardMessage) {
        switch consume message {
        case .request(let request): context.relays.receive(request)
        case .hub(let message):
            if case .keys(_, .success(let outcome)) = message {
                context.replyMemory.noteArrival(of: outcome, wasPosted: true)
            }
            context.absence.deliver(message)
        case .fromRedis(let message): context.hub.receiveFromRedis(message)
        case .keyBatch(let hub, let token, let partition, let batch, let deadline):
            context.relays[keys: partition]?.execute(batch, hub: hub, token: token, deadline: deadline)
        case .keyRead(let hub, let token, let partition, let batch):
            keys.readKeys(partition, batch, hub: hub, token: token)
        case .nearbyKeyRead(let hub, let token, let partition, let batch):
            keys.readNearby(partition, batch, hub: hub, token: token)
        case .cancelWait(let partition, let ticket): context.relays[keys: partition]?.cancel(ticket: ticket)
        case .trackKeys(let hub, let partition, let isOn): context.relays[keys: partition]?.track(hub: hub, isOn)
        case .mirrorKeys(let shard, let partition, let isOn): context.relays[keys: partition]?.mirror(at: shard, isOn)
        case .keysChanged(let changes): context.mirrors.note(changes)
        case .subscribers(let partition, let changes): context.relays[keys: partition]?.note(changes)
        case .control(let bytes): controlFollower.adopt(encoded: bytes)
        case .clusterIsKnown: context.knowsCluster = true
        case .clusterHasFormed: context.endFormation()
        case .levelHasSettled: context.awaitsLevel = false
        case .wasAway: controlCatchUp.beginSurvey()
        case .recordsAreCurrent(let time): context.absence.recordsAreCurrent(asOf: time)
        case .loads(let shard, let loads, let rooms): load.record(loads, busiest: rooms, of: shard)
        case .liveness(let liveness): peerMonitor.receive(liveness)
        // The pacer has already seen it.
        case .busy: break
        case .overloaded(let isSevere): overload.receiveReport(isSevere: isSevere)
        case .emptied(let shard): controlAgent.noteEmpty(shard: shard)
        case .presence(let partition, let message): receive(message, about: partition, from: context.settings.node)
        }
    }

    // MARK: From the hub

    /// Routes the requests that the hub has made so far. Returns false if there were none.
    func routeHubRequests() -> Bool {
        guard context.hub.hasRequests else { return false }
        swap(&context.hub.requests, &currentRequests)
        // `drain` would copy each request out of its tuple.
        currentRequests.withUnsafeMutableBufferPointer { $0.reverse() }
        while let (shard, request) = currentRequests.popLast() { route(request, to: shard) }
        return true
    }

    @inline(__always)
    private func route(_ request: consuming RoomRequest, to shard: Int) {
        guard shard == context.settings.shard else { return context.post(.request(request), to: shard) }
        context.relays.receive(request)
    }

    /// Like `Hub.publish`, but counts the subscribers that the message is sent to. Returns the count if the room is
    /// owned here and nothing is queued before the message. Otherwise the count arrives as `.received`.
    func publishCounted(_ token: RequestToken, _ message: PlainMessage) -> Int? {
        var room: RoomName { message.room }
        // The shedder cannot pause Redis clients, so they must not use up the rates that only pause.
        if context.hub.shedder.isEnabled, context.hub.shedder.priority(of: room) == .low,
            context.hub.shedder.admit(room, bytes: message.body.count).isRejected
        {
            context.hub.observer?.willPublish(message.body, to: room, token, isAnswered: true)
            context.hub.receive(.received(token, .failure(.shed)))
            return nil
        }
        if !context.agenda.hasMessages, !context.hub.hasRequests, !context.hub.stores(room), context.acceptsWrites,
            let owner = context.relays[rooms: context.settings.hub.map.partition(of: room)]?.ownerHere
        {
            context.hub.observer?.willPublish(message.body, to: room, token, isAnswered: false)
            return owner.announce(room, message.body)
        }
        context.hub.publishCounted(token, message)
        return nil
    }
}
