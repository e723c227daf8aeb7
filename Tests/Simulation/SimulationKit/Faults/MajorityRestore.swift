import Broker
import Primitives
import Rooms

/// Most or all machines are restored from last night's images, which were taken one after the other.
extension Simulation {
    private var storedRooms: [String] { Set(swarm.rooms).sorted().filter { !$0.hasPrefix("be:") } }

    /// Adds a publisher for each stored room. They use no idempotency keys, because a retry would be published again if
    /// the first attempt was lost in the restore.
    func addPlainPublishers(most: Int? = nil) {
        for room in storedRooms {
            let publisher = Publisher(self, .plain, room: room, most: most)
            clients.append(publisher)
            publisher.begin()
        }
    }

    /// The history checker then finds what is lost within an epoch, and positions that have two messages.
    func rollBackMajority() -> Bool {
        var members = nodes.filter { $0.isRunning && latestControl?.member($0.id) != nil }
        faultRandom.shuffle(&members)
        let count = faultRandom.pick([members.count / 2 + 1, members.count])
        let restored = members.prefix(count)
        addPlainPublishers()
        for node in restored {
            run(until: now + faultRandom.milliseconds(1...200))
            takeImage(of: node)
        }
        for client in clients { client.windDown() }
        guard publishToAll("before the restore") else { return false }

        let before = storedRooms.filter { !swarm.mayEnd($0) }.map { (room: RoomName($0), head: head(RoomName($0))) }
        reportedLosses = []
        for node in restored { crash(node, .kill) }
        oracle.isRetired = true
        for node in restored {
            guard let image = node.image else { preconditionFailure("a member of a quiet cluster has an image") }
            node.restore(image)
            node.directory.overwriteFiles()
            restart(node, after: faultRandom.milliseconds(20...1500))
        }
        guard wait(.seconds(120), "the restored cluster is quiet", { isQuiet }) else { return false }
        run(until: now + swarm.broker.ownersInterval * 2)
        for (room, former) in before { judge(room, former) }
        return publishToAll("after the restore")
    }

    private func publishToAll(_ when: String) -> Bool {
        addPlainPublishers(most: 3)
        return wait(.seconds(120), "the cluster is quiet \(when)") { isQuiet && clients.allSatisfy(\.isIdle) }
    }

    private func partition(of room: RoomName) -> PartitionID {
        PartitionID(room.slot * UInt32(swarm.partitions) / HashSlot.count)
    }

    private func head(_ room: RoomName) -> RoomHead? {
        let id = partition(of: room)
        return owner(of: Int(id.rawValue))?.broker(of: GroupID(partition: id)).partitionState(id)?.head(of: room)
    }

    private func judge(_ room: RoomName, _ former: RoomHead?) {
        guard let former, let head = head(room) else { return fail("\(room) has no owner in a quiet cluster") }
        guard head.next < former.next else { return sometimes.note(.lossAverted) }
        sometimes.note(.lossReported)
        if head.epoch == former.epoch { fail("\(room) is back at \(head.next) from \(former.next), in its epoch") }
        if !reportedLosses.contains(partition(of: room)) { fail("\(room) has lost messages, but no loss was reported") }
    }
}
