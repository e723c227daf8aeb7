import Keys
import PeerProtocol
import Primitives
import Raft
import Rooms

/// Random peer messages of every case, for round trips and as seeds of the fuzzers.
package struct RandomMessages {
    package static let cases = 72
    package static let raftCases = 14
    package var random: Xoshiro256

    package init(seed: UInt64) { random = Xoshiro256(seed: seed) }

    package mutating func message(_ index: Int) -> PeerMessage {
        switch index {
        case 0: return .raft(group(), raft(Int(random.below(UInt64(RandomMessages.raftCases)))))
        case 1:
            return .publish(
                PublishStream(
                    partition: partition(),
                    relay: RelayID(rawValue: random.next()),
                    attempt: UInt32(truncatingIfNeeded: random.next()),
                    first: number(),
                    acknowledgedBelow: number(),
                    commands: list(20) { $0.slice(100) }
                )
            )
        case 2:
            return .published(
                PublishedResults(
                    partition: partition(),
                    relay: RelayID(rawValue: random.next()),
                    results: list(20) {
                        .init(sequence: $0.number(), outcome: $0.outcome(), receivers: UInt32($0.random.below(9)))
                    }
                )
            )
        case 3:
            return .publishRefused(
                PublishRefusal(
                    partition: partition(),
                    relay: RelayID(rawValue: random.next()),
                    attempt: UInt32(truncatingIfNeeded: random.next()),
                    owner: node()
                )
            )
        case 4: return .announce(partition(), room(), body: slice(300))
        case 5:
            var request = FetchRequest(
                partition: partition(),
                token: number(),
                room: room(),
                register: flip(),
                linearizable: flip(),
                epoch: random.next(),
                from: number(),
                limit: UInt32(truncatingIfNeeded: random.next()),
                consumer: bytes(30),
                subscribers: UInt32(truncatingIfNeeded: random.next())
            )
            request.author = cursorDetails().author
            request.foldOrder = FoldOrder(rawValue: UInt8(truncatingIfNeeded: request.limit % 4))
            request.onlyListens = request.subscribers % 2 == 0
            if request.subscribers % 3 == 0 {
                request.last = LastMessages(limit: ~request.limit, before: ~request.from)
            }
            return .fetch(request)
        case 6:
            let status: FetchReply.Status = [.ok, .notOwner(node()), .busy, .tooManyCursors, .noMemory][
                Int(random.below(5))
            ]
            var reply = FetchReply(
                partition: partition(),
                token: number(),
                room: room(),
                status: status,
                head: RoomHead(epoch: random.next(), first: number(), next: number()),
                publications: publications(),
                cursor: flip() ? number() : nil
            )
            reply.isCursorOfFormerEpoch = reply.cursor != nil && flip()
            reply.failures = cursorDetails().failures
            if flip() { reply.continuedEpochs = [Position(epoch: random.next(), offset: number())] }
            if flip() { reply.lineage.close(at: Position(epoch: random.next(), offset: number())) }
            return .fetched(reply)
        case 7: return .uninterested(partition(), room())
        case 8: return .publications(partition(), room(), epoch: random.next(), publications())
        case 9:
            return .acknowledge(
                partition(),
                list(20) {
                    CursorUpdate(
                        room: $0.room(),
                        consumer: $0.bytes(30),
                        position: Position(epoch: $0.random.next(), offset: $0.number()),
                        details: $0.cursorDetails()
                    )
                }
            )
        case 10: return .owners(list(20) { .init(partition: $0.partition(), term: $0.number()) })
        case 11: return .keepalive
        case 12:
            return .snapshotChunk(
                SnapshotChunk(
                    group: group(),
                    term: number(),
                    descriptor: descriptor(),
                    stateBytes: number(),
                    firstEntry: number(),
                    offset: number(),
                    state: slice(500),
                    entries: entries()
                )
            )
        case 13: return .snapshotProgress(group(), index: number(), received: number())
        case 14: return flip() ? .snapshotRequest(group()) : .replaying(group(), isOn: flip())
        case 57:
            let rows = QuotaKey.Kind.allCases.map { QuotaUsage.Row(QuotaKey($0, bytes(300)), amount: number()) }
            return .quotaUsage(QuotaUsage(startsOver: flip(), rows: rows))
        case 59: return .overloaded(isSevere: flip())
        case 58: return .emulation(bytes(300))
        case 61: return .recordsQuery(token: number())
        case 62: return .recordsReply(token: number(), revision: number())
        case 63: return .offer(partition(), token: number(), room(), body: slice(300))
        case 64: return .inquiry(partition(), token: number(), room())
        case 65: return .wanted(partition(), token: number())
        case 66: return .marked(partition(), UserKey(rawValue: number()), summary())
        case 71:
            let first = random.below(1 << 40)
            return .keyShortcuts(
                KeyShortcuts(
                    partition: partition(),
                    entries: first..<first + random.below(17),
                    term: number(),
                    effort: number(),
                    isContinued: flip(),
                    bytes: bytes(100)
                )
            )
        case 67: return .prefixesMissed(partition())
        case 68:
            let counts = list(9) { PatternCount(pattern: Glob($0.bytes(20)), count: 1, isPrefix: $0.flip()) }
            return .patternChanges(partition(), token: number(), PatternChanges(former: 0, version: number(), counts))
        case 69:
            let rooms: UnreadQuery.Selection = flip() ? .named(list(9) { $0.room() }) : .prefix(room(), after: room())
            let query = UnreadQuery(user: UserKey(rawValue: number()), rooms: rooms, countsByTags: flip())
            return .channelQuery(partition(), token: number(), .unread(query))
        case 70:
            var page = UnreadPage()
            let rows = list(5) { $0.summary() }
            (page.counts, page.isCut) = (rows.map(\.counts), flip())
            if flip() { page.names = rows.map(\.room) }
            if flip() { page.byTags = rows.map(\.byTags) }
            return .channelReply(partition(), token: number(), .unread(page))
        case 60:
            let signals: [RelaySignal] = [
                .registered(RunID(random.next())), .pause(round: number()), .paused(round: number()), .resume, .busy,
            ]
            return .signal(partition(), signals[Int(random.below(5))])
        case 43: return .trackKeys(partition(), isOn: flip())
        case 44:
            var changes = flip() ? KeyChanges.everything : KeyChanges()
            for key in list(20, { $0.bytes(50) }) { changes.note(key) }
            let author = KeysChanged.Author(relay: RelayID(rawValue: random.next()), sequence: number())
            return .keysChanged(KeysChanged(partition: partition(), changes: changes, author: flip() ? author : nil))
        case 45:
            return .copies(list(20) { .init(group: $0.group(), term: $0.number(), count: Int($0.number() >> 1)) })
        case 46: return .digestRequest(group(), at: number(), from: number())
        case 47:
            let log = LogDigest(firstBlock: number(), checksums: list(20) { UInt32(truncatingIfNeeded: $0.number()) })
            let state = random.next()
            return .digest(ReplicaDigest(group: group(), index: number(), state: state, first: number(), log: log))
        case 48: return .outvoted(group(), at: number())
        case 50:
            let counts = list(20) { PatternCount(pattern: Glob($0.bytes(20)), count: UInt32($0.random.below(1000))) }
            let changes = PatternChanges(former: number(), version: number(), counts)
            return .patternChanges(partition(), token: number(), changes)
        case 51...: return .presence(partition(), presenceMessage(index - 51))
        case 26...: return controlMessage(index)
        default: return shimMessage(index)
        }
    }

    private mutating func presenceMessage(_ index: Int) -> PresenceMessage {
        switch index {
        case 0: .toOwner(.hello)
        case 1: .toOwner(.reports(call: random.next(), number: number(), list(10) { $0.presenceReport() }))
        case 2: .toOwner(.noted(call: random.next(), number: number()))
        case 3: .toRelay(.call(random.next()))
        case 4: .toRelay(.news(call: random.next(), number: number(), list(6) { $0.presenceNews() }))
        default: .toRelay(.noted(call: random.next(), number: number()))
        }
    }

    private mutating func presenceReport() -> PresenceReport {
        switch random.below(6) {
        case 0: return .joined(room(), member())
        case 1: return .left(room(), id: random.next())
        case 2: return .whole
        case 3: return .watch(room())
        case 4: return .unwatch(room())
        default:
            let (limit, bytes) = (Int(random.below(2000)), Int(random.below(1 << 19)))
            return .question(token: number(), PresenceQuery(room: room(), from: number(), limit: limit, bytes: bytes))
        }
    }

    private mutating func presenceNews() -> PresenceNews {
        switch random.below(4) {
        case 0: return .joined(room(), member())
        case 1: return .left(room(), id: random.next())
        case 2: return .list(room(), list(3) { $0.member() }, isFirst: flip(), isLast: flip())
        default:
            let next = flip() ? random.next() : nil
            let page = PresencePage(clients: number(), users: number(), members: list(3) { $0.member() }, next: next)
            return .answer(token: number(), page)
        }
    }

    private mutating func member() -> PresenceMember {
        PresenceMember(client: slice(36), user: slice(20), info: slice(300), roomInfo: slice(20), since: number())
    }

    private mutating func controlMessage(_ index: Int) -> PeerMessage {
        func id(_ random: inout Xoshiro256) -> NodeID { NodeID(random.next()) }
        switch index {
        case 26: return .retireRequest(group())
        case 27:
            if flip() { return .retire(group(), version: number(), term: number()) }
            return flip() ? .quiesce(group(), term: number(), lastIndex: number()) : .wake(group())
        case 28: return .controlRequest(token: number(), .plan)
        case 29: return .controlRequest(token: number(), .rebalance)
        case 30: return .controlRequest(token: number(), .move(partition(), id(&random)))
        case 31: return .controlRequest(token: number(), .setLeaving(id(&random), flip()))
        case 32: return .controlRequest(token: number(), .setWeight(id(&random), UInt8(truncatingIfNeeded: number())))
        case 33: return .controlRequest(token: number(), flip() ? .forget(id(&random)) : .region(.follow))
        case 34: return .controlReply(token: number(), .accepted)
        case 35: return .controlReply(token: number(), .refused("no: \(number())"))
        case 36: return .standing(mayLead: flip())
        case 37:
            return .loads(list(20) { .init(partition: $0.partition(), operations: $0.number(), bytes: $0.number()) })
        case 38: return .controlReply(token: number(), .notMember)
        case 39:
            return .adminRequest(
                token: number(),
                AdminRequest(isPost: flip(), target: "/status?\(number())", contentType: "a/b", body: bytes(30))
            )
        case 40:
            let status = UInt16(truncatingIfNeeded: number())
            return .adminReply(
                token: number(),
                AdminReply(node: "n\(number())", status: status, contentType: "a/b", allow: "GET", body: bytes(300))
            )
        case 49: return .settings(sharedSettings())
        case 41:
            return .pulse(
                NodePulse(
                    sent: Instant(nanoseconds: number()),
                    wall: number(),
                    echo: Instant(nanoseconds: number()),
                    held: Interval(nanoseconds: number()),
                    hasDiskSpace: flip(),
                    memory: MemoryPressure.allCases[Int(random.below(4))],
                    hasLossyLinks: flip(),
                    isCatchingUp: flip()
                )
            )
        default:
            let moves = list(20) { source in
                ControlReply.Move(
                    partition: source.partition(),
                    from: (0..<source.random.below(8)).map { _ in NodeID(source.random.next()) },
                    to: (0..<source.random.below(8)).map { _ in NodeID(source.random.next()) }
                )
            }
            return .controlReply(token: number(), .plan(moves))
        }
    }

    private mutating func sharedSettings() -> SharedSettings {
        SharedSettings(
            namespaces: NamespaceTable(list(9) { NamespacePolicy(prefix: $0.bytes(20), retentionCount: $0.number()) }),
            replicationFactor: Int(random.below(8)),
            keyMemory: MemoryLimit(bytes: Int64(random.below(1 << 40)), policy: .allKeysLRU),
            keyCategories: KeyCategories(
                list(9) { KeyCategory(name: "c", prefix: $0.bytes(20), timeToLive: 1, maxTimeToLive: 2, spread: 3) }
            ),
            answersKeysEarly: flip(),
            idempotencyLimit: flip() ? PartitionState.initialIdempotencyLimit : Int(random.below(1 << 30)),
            scriptInstructions: flip() ? Keyspace.initialScriptInstructions : Int(random.below(1 << 34)),
            digests: ["a.b": number()]
        )
    }

    private mutating func shimMessage(_ index: Int) -> PeerMessage {
        switch index {
        case 15:
            return .keyResults(
                KeyResults(
                    partition: partition(),
                    relay: RelayID(rawValue: random.next()),
                    results: list(20) { .init(sequence: $0.number(), outcome: $0.keyOutcome()) }
                )
            )
        case 16:
            return .keyRead(
                KeyRead(
                    partition: partition(),
                    token: number(),
                    relay: RelayID(rawValue: random.next()),
                    batch: slice(200)
                )
            )
        case 17:
            let status: KeyReadReply.Status = [.ok(keyOutcome()), .notOwner(node()), .busy][Int(random.below(3))]
            return .keyReadReply(KeyReadReply(partition: partition(), token: number(), status: status))
        case 18:
            return .keyServed(
                KeyServed(
                    partition: partition(),
                    relay: RelayID(rawValue: random.next()),
                    replies: list(20) { .init(ticket: $0.number(), bytes: $0.bytes(50)) }
                )
            )
        case 19:
            return .subscribers(
                partition(),
                token: number(),
                list(20) { SubscriberCount(room: $0.room(), count: UInt32($0.random.below(1000))) }
            )
        case 20:
            return .patterns(
                partition(),
                token: number(),
                list(20) { PatternCount(pattern: Glob($0.bytes(20)), count: UInt32($0.random.below(1000))) }
            )
        case 21: return .noted(partition(), token: number())
        case 22: return .announceCounted(partition(), token: number(), room(), body: slice(300))
        case 23: return .received(partition(), token: number(), UInt32(random.below(1 << 20)))
        case 24:
            let query: ChannelQuery = [
                .names(nil), .names(Glob(bytes(20))), .counts(list(9) { $0.room() }), .patterns,
                .scheduled(room(), after: SchedulePosition(due: number(), serial: number()), limit: 7),
            ][Int(random.below(5))]
            return .channelQuery(partition(), token: number(), query)
        default:
            let reply: ChannelReply = [
                .names(list(9) { $0.room() }), .counts(list(9) { $0.number() }),
                .patterns(list(9) { Glob($0.bytes(20)) }), .scheduled(schedulePage()),
            ][Int(random.below(4))]
            return .channelReply(partition(), token: number(), reply)
        }
    }

    private mutating func summary() -> RoomSummary {
        var counts = RoomCounts(at: Position(epoch: random.next(), offset: number()))
        (counts.marker, counts.clients, counts.users) = (number(), number(), number())
        counts.unread = UnreadCount(Int(random.below(1001)), isCapped: flip())
        let groups = list(3) { TaggedCounts.Group(tags: $0.bytes(20), count: Int($0.random.below(1001))) }
        return RoomSummary(room: room(), counts, byTags: TaggedCounts(groups: groups, isCapped: flip()))
    }

    private mutating func schedulePage() -> SchedulePage {
        let messages = list(5) {
            ScheduledMessage(id: $0.bytes(20), due: $0.number(), idempotencyKey: $0.bytes(20), body: $0.bytes(50))
        }
        let next = random.below(2) == 0 ? nil : SchedulePosition(due: number(), serial: number())
        return SchedulePage(total: number(), messages: messages, next: next)
    }

    private mutating func keyOutcome() -> KeyOutcome {
        [.replied(bytes(50)), .waits(bytes(50)), .unknown][Int(random.below(3))]
    }

    package mutating func raft(_ index: Int) -> RaftMessage {
        let body: RaftMessage.Body
        switch index {
        case 0: body = .preVote(vote())
        case 1: body = .preVoteReply(granted: flip())
        case 2: body = .vote(vote())
        case 3: body = .voteReply(granted: flip())
        case 4:
            body = .append(
                AppendRequest(
                    previousIndex: number(),
                    previousTerm: number(),
                    commit: number(),
                    entries: entries()
                )
            )
        case 5:
            body = .appendReply(
                AppendReply(index: number(), rejected: flip(), hintIndex: number(), hintTerm: number())
            )
        case 6: body = .heartbeat(commit: number(), context: number())
        case 7: body = .heartbeatReply(context: number())
        case 8: body = .snapshot(descriptor())
        case 9: body = .doubtfulVote(isPreVote: flip())
        case 10: body = .termCheck(token: number(), hasVoted: flip())
        case 11: body = .termConfirmed(token: number())
        case 12: body = .forkReport
        default: body = .timeoutNow
        }
        return RaftMessage(from: NodeID(random.next()), to: NodeID(random.next()), term: number(), body: body)
    }

    /// Small, medium and huge numbers, including the extremes.
    package mutating func number() -> UInt64 {
        switch random.below(8) {
        case 0: 0
        case 1: .max
        case 2: random.next()
        default: random.below(1 << random.below(50))
        }
    }

    private mutating func flip() -> Bool { random.chance(1, in: 2) }
    private mutating func partition() -> PartitionID { PartitionID(UInt32(number() % UInt64(UInt32.max))) }
    private mutating func group() -> GroupID { GroupID(rawValue: UInt32(truncatingIfNeeded: number())) }
    private mutating func node() -> NodeID? { flip() ? NodeID(random.next()) : nil }

    package mutating func bytes(_ limit: UInt64) -> [UInt8] {
        (0..<random.below(limit + 1)).map { _ in UInt8(truncatingIfNeeded: random.next()) }
    }

    private mutating func slice(_ limit: UInt64) -> ArraySlice<UInt8> { bytes(limit)[...] }
    private mutating func room() -> RoomName { RoomName(bytes(60)) }

    private mutating func list<T>(_ limit: UInt64, _ make: (inout RandomMessages) -> T) -> [T] {
        (0..<random.below(limit + 1)).map { _ in make(&self) }
    }

    private mutating func cursorDetails() -> CursorDetails {
        guard flip() else { return CursorDetails() }
        let author = Author(UserKey(user: bytes(8)), limits: UserLimits(rooms: 3, cursors: 300))
        return CursorDetails(author: author, failures: FailedAttempts(7, at: number()), backlogLimit: number())
    }

    private mutating func publications() -> [Publication] {
        list(20) { Publication(offset: $0.number(), timestamp: $0.number(), body: $0.slice(100)) }
    }

    private mutating func entries() -> [Entry] {
        list(20) {
            let kind = EntryKind(rawValue: UInt8($0.random.below(3)))!
            return Entry(term: $0.number(), index: $0.number(), kind: kind, data: $0.bytes(100))
        }
    }

    private mutating func descriptor() -> SnapshotDescriptor {
        SnapshotDescriptor(
            index: number(),
            term: number(),
            membership: Membership(
                voters: list(5) { NodeID($0.random.next()) },
                outgoing: list(5) { NodeID($0.random.next()) },
                learners: list(5) { NodeID($0.random.next()) }
            )
        )
    }

    private mutating func vote() -> VoteRequest {
        VoteRequest(lastIndex: number(), lastTerm: number(), isTransfer: flip())
    }

    private mutating func outcome() -> PublishOutcome {
        let at = Position(epoch: random.next(), offset: number())
        return [
            .appended(at), .duplicate(at), .duplicateUnknownOffset, .sequenceGap(expected: number()),
            .fenced(currentGeneration: number()), .unknownProducer, .limitReached, .scheduled(number()), .scheduleFull,
            .tooManyRoomsOfUser, .deferred(.fenced), .copied(applied: at.epoch, byStandby: at.offset),
            .removed(number()), .changeRefused(.wrongVersion, number: at.offset), .idempotencyFull, .noMemory(.row),
            .marked(at), .markRefused(.beyondEnd),
        ][Int(random.below(18))]
    }
}
