import Primitives
import Testing

@testable import Broker

/// How a node finds the cluster that it belongs to.
@Suite struct ClusterSearchTests {
    private let start = Instant(nanoseconds: 1_000_000_000)
    private let cluster = ClusterID(high: 0xaaaa_0000_0000_0000, low: 1)
    private let other = ClusterID(high: 0xbbbb_0000_0000_0000, low: 2)

    private func search(_ situation: ClusterSearch.Situation, cluster: ClusterID? = nil) -> ClusterSearch {
        ClusterSearch(
            situation,
            listed: ["n1", "n2", "n3"],
            own: "n1",
            node: NodeID(1),
            cluster: cluster,
            now: start
        )
    }

    @Test("a cluster is founded when all nodes of the file have met, without those that ask to join")
    func founding() {
        var search = search(.founding)
        #expect(search.step(at: start) == .wait(["n2", "n3"]))
        search.meet("n2", NodeID(2), Introduction(standing: .founding, isAsking: true))
        #expect(search.step(at: start + .seconds(60)) == .wait(["n3"]))
        search.part(from: NodeID(2))
        search.meet("n3", NodeID(3), Introduction(standing: .joining))
        #expect(search.step(at: start) == .wait(["n2"]))
        // Its disk was replaced in between: the new identity counts.
        search.meet("n2", NodeID(22), Introduction(standing: .unknown))
        #expect(search.step(at: start) == .found(["n1": NodeID(1), "n2": NodeID(22)]))
    }

    @Test func `founders agree on the highest level that all of them allow`() {
        var search = search(.founding)
        #expect(search.levelOfFounders == nil)
        let founder = Introduction(standing: .founding).bits
        search.meet("n2", NodeID(2), Introduction(bits: founder, toldLevel: 7))
        search.meet("n3", NodeID(3), Introduction(standing: .joining))
        #expect(search.levelOfFounders == 7, "a node that joins is no founder")
        for pinOrPreviousRelease: UInt16? in [6, nil] {
            search.meet("n3", NodeID(3), Introduction(bits: founder, toldLevel: pinOrPreviousRelease))
            #expect(search.levelOfFounders == 6)
        }
    }

    @Test("a declared move needs a majority, and nobody who knows the original or a later state")
    func declaredMove() {
        let others = [NodeID(2): "n2", NodeID(3): "n3", NodeID(4): "n4"]
        var search = search(.member(others: others, isCopy: true, isAlone: false), cluster: cluster)
        let (member, later) = (Introduction(standing: .member, cluster: cluster), start + .seconds(60))
        search.declareMove(at: start)
        search.meet("n2", NodeID(2), member)
        #expect(search.step(at: later) == .wait(["n3", "n4"]))
        search.meet("n3", NodeID(3), member)
        #expect(search.step(at: start) == .wait(["n4"]))
        #expect(search.step(at: later) == .enter)
        var duplicate = search
        duplicate.refused("duplicate: 'n1' is connected and was heard just now", at: later)
        #expect(duplicate.step(at: later + .seconds(1)) == .wait(["n4"]))
        search.wentBack("n2 knows better")
        #expect(search.step(at: later) == .wait(["n4"]))
    }

    @Test("a node with an empty directory exits if the others have a cluster, and is told to join")
    func lateFounder() {
        var search = search(.founding)
        search.refused("n1 does not belong to this cluster (yet): start it with --join", at: start)
        #expect(search.step(at: start) == .refuse("n1 does not belong to this cluster (yet): start it with --join"))

        // A node that was alone asks, and this one learns from the question that there is a cluster.
        var asked = self.search(.founding)
        let question = Introduction(standing: .member, isAsking: true, cluster: cluster)
        #expect(asked.refusal(of: "n2", question) != nil)
        guard case .refuse(let reason) = asked.step(at: start) else {
            Issue.record("the node was not refused")
            return
        }
        #expect(reason.contains("--join"))
    }

    @Test("a restored node is not stopped by one that starts at the same moment to join it")
    func earlyJoiner() {
        var restored = search(.member(others: [:], isCopy: false, isAlone: true), cluster: cluster)
        #expect(restored.refusal(of: "n3", Introduction(standing: .joining)) == nil)
        restored.refused("n3 does not belong to this cluster (yet): start it with --join", at: start)
        #expect(restored.step(at: start + ClusterSearch.timeout) == .enter)
        let refusal = "refused by the peer: n1 does not belong to this cluster (yet): start it with --join"
        restored.refused(refusal, at: start)
        #expect(restored.step(at: start) == .refuse(refusal))
    }

    @Test("a node that joins, or is a member, is not stopped by others that do not know that yet")
    func notYetKnown() {
        let refusal = "n1 was identity 5 and is now 1: start it with --join to come back as a new node"
        var joining = search(.joining)
        joining.refused(refusal, at: start)
        #expect(joining.step(at: start) == .enter)
        let others = [NodeID(2): "n2", NodeID(3): "n3"]
        var member = search(.member(others: others, isCopy: false, isAlone: false), cluster: cluster)
        member.refused(refusal, at: start)
        #expect(member.step(at: start) == .enter)
    }

    @Test("a node is not refused by its fellow founders")
    func founderAhead() {
        var search = search(.founding)
        let ahead = Introduction(standing: .member, cluster: cluster)
        #expect(search.refusal(of: "n2", ahead) == nil)
        expectSame(search.refusal(of: "n9", ahead), "n9 is not a node of this cluster's cluster.toml")
        search.meet("n2", NodeID(2), ahead)
        search.meet("n3", NodeID(3), Introduction(standing: .founding, isAsking: true))
        #expect(search.step(at: start) == .found(["n1": NodeID(1), "n2": NodeID(2), "n3": NodeID(3)]))
    }

    @Test("a member starts immediately, but one that was alone first asks the other listed nodes for a second")
    func members() {
        let others = [NodeID(2): "n2", NodeID(3): "n3"]
        let member = search(.member(others: others, isCopy: false, isAlone: false), cluster: cluster)
        #expect(member.step(at: start) == .enter)
        #expect(!member.introduction.isAsking)

        var alone = search(.member(others: [:], isCopy: false, isAlone: true), cluster: cluster)
        #expect(alone.introduction.isAsking)
        #expect(alone.step(at: start) == .wait(["n2", "n3"]))
        #expect(alone.step(at: start + ClusterSearch.timeout) == .enter)
        let stranger = Introduction(standing: .member, cluster: other)
        let reason = alone.refusal(of: "n2", stranger)
        #expect(reason?.contains("different clusters") == true)
        alone.refused(reason ?? "", at: start)
        #expect(alone.step(at: start) == .refuse(reason ?? ""))
    }

    @Test("a cloned directory waits until every member has accepted it, and is refused while its original runs")
    func copies() {
        let others = [NodeID(2): "n2", NodeID(3): "n3"]
        var copy = search(.member(others: others, isCopy: true, isAlone: false), cluster: cluster)
        #expect(copy.introduction.standing == .copy && copy.introduction.isAsking)
        copy.meet("n2", NodeID(2), Introduction(standing: .member, cluster: cluster))
        #expect(copy.step(at: start + .seconds(3600)) == .wait(["n3"]))
        var moved = copy
        moved.declareMove(at: start)
        expectSame(moved.step(at: start + .seconds(2)), .enter)
        // The links of a machine that has just lost its power are still up for a moment.
        let running = "duplicate: 'n1' is connected and was heard just now; was a data directory copied?"
        copy.refused(running, at: start)
        copy.refused(running, at: start + .seconds(2))
        #expect(copy.step(at: start + .seconds(2)) == .wait(["n3"]))
        copy.meet("n3", NodeID(3), Introduction(standing: .member, cluster: cluster))
        #expect(copy.step(at: start + .seconds(3)) == .enter)
        copy.refused(running, at: start + .seconds(5))
        #expect(copy.step(at: start + .seconds(5)) == .refuse(running))
    }

    @Test("after a reboot a member waits briefly for the others, and indefinitely if one reports lost data")
    func witnesses() {
        var search = ClusterSearch(
            .member(others: [NodeID(2): "n2", NodeID(3): "n3"], isCopy: false, isAlone: false),
            listed: ["n1", "n2", "n3"],
            own: "n1",
            node: NodeID(1),
            cluster: cluster,
            hasRebooted: true,
            now: start
        )
        let later = start + ClusterSearch.witnessTimeout
        #expect(search.step(at: start) == .wait(["n2", "n3"]) && search.step(at: later) == .enter)
        search.refused("the disk went back in time of 'n2': this is its start 2, and it has had start 4", at: start)
        #expect(search.loss == nil, "this node has refused another one")
        search.refused("refused by the peer: the disk went back in time of 'n1': this is its start 2", at: start)
        #expect(search.loss != nil && search.introduction.isAsking)
        #expect(search.step(at: later) == .wait(["n2", "n3"]))
    }

    @Test("an introduction fits into 64 bits, and older versions send none")
    func introductions() {
        for standing in [Introduction.Standing.founding, .joining, .member, .copy] {
            for isAsking in [true, false] {
                var said = Introduction(standing: standing, isAsking: isAsking, cluster: cluster)
                said.vouchesForLevel = !isAsking
                #expect(Introduction(bits: said.bits) == said)
                #expect(said.isForeign(to: Introduction(standing: .member, cluster: other)))
                #expect(!said.isForeign(to: Introduction(bits: 0)))
            }
        }
        #expect(Introduction(bits: 0).standing == .unknown)
    }

    @Test("a cluster's id is read as it is written, with or without hyphens")
    func ids() {
        let id = ClusterID(high: 0x0123_4567_89ab_cdef, low: 0x10)
        #expect("\(id)" == "01234567-89ab-cdef-0000-000000000010")
        #expect(ClusterID("\(id)") == id)
        #expect(ClusterID("0123456789ABCDEF0000000000000010") == id)
        for text in ["", "vencejo", "\(id)0", "01234567-89ab-cdef-0000-00000000001g"] {
            #expect(ClusterID(text) == nil)
        }
    }
}
