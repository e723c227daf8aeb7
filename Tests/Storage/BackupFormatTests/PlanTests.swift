import BackupFormat
import Primitives
import Testing

@Suite struct PlanTests {
    private static let cut = ClusterCut(
        cluster: "shop",
        time: 0,
        featureLevel: 3,
        partitions: 0,
        keyPartitions: 0,
        groups: [GroupCut(group: .control, index: 50, term: 2)],
        leaders: ["n1"]
    )

    /// A replica with a snapshot at 30 and, if there is another, at 40, and segments of ten entries.
    private static func source(
        _ node: String,
        isDirect: Bool = true,
        commit: LogIndex = 60,
        first: LogIndex = 21,
        terms: [TermStart] = [TermStart(index: 20, term: 1), TermStart(index: 45, term: 2)],
        snapshots: [LogIndex] = [40, 30]
    ) -> BackupPlan.Source {
        let segments = stride(from: first, to: 60, by: 10).map { from in
            LogFile(kind: .segment, name: "\(from).seg", bytes: 10, first: from, last: from + 9)
        }
        let files = snapshots.map { LogFile(kind: .snapshot, name: "\($0).snap", bytes: 5, first: $0, last: $0) }
        let group = Checkpoint.Group(
            group: .control,
            incarnation: 0,
            commit: commit,
            first: first,
            last: 60,
            termStarts: terms,
            files: files + segments
        )
        return BackupPlan.Source(node: node, isDirect: isDirect, checkpoint: Checkpoint(groups: [group]))
    }

    private static func names(_ plan: BackupPlan) -> [String]? { plan.parts.first?.content.files.map(\.name) }

    @Test("a damaged snapshot gives way to an older one, and a damaged segment to another node's replica")
    func damaged() {
        func plan(without file: String, _ nodes: String...) -> BackupPlan {
            BackupPlan(
                Self.cut,
                from: nodes.map { Self.source($0) },
                without: [.init(node: "n2", group: .control, file: file)]
            )
        }
        #expect(Self.names(plan(without: "40.snap", "n2"))?.first == "30.snap")
        #expect(plan(without: "21.seg", "n2").missing == [.control])
        #expect(plan(without: "21.seg", "n1", "n2").parts.map(\.node) == ["n1"])
        #expect(plan(without: "51.seg", "n1", "n2").parts.map(\.node) == ["n2"])
    }

    @Test("a replica with a gap in its log is not used", arguments: [[31], [41], [21, 31], [21, 31, 41]])
    func hole(lost: [Int]) {
        var source = Self.source("n2", snapshots: [30])
        source.checkpoint.groups[0].files.removeAll { lost.contains(Int($0.first)) }
        #expect(BackupPlan(Self.cut, from: [source]).missing == [.control])
    }

    @Test("a group is taken with the newest snapshot before the cut, and the log up to it")
    func whole() {
        let plan = BackupPlan(Self.cut, from: [Self.source("n2")])
        #expect(Self.names(plan) == ["40.snap", "21.seg", "31.seg", "41.seg"])
        let later = BackupPlan(Self.cut, from: [Self.source("n2", snapshots: [55, 30])])
        #expect(Self.names(later)?.first == "30.snap")
    }

    @Test("a follower is preferred, and a node that is reached directly even more")
    func choice() {
        let (one, two) = (Self.source("n1"), Self.source("n2"))
        #expect(BackupPlan(Self.cut, from: [one, two]).parts.first?.node == "n2")
        let far = Self.source("n3", isDirect: false)
        #expect(BackupPlan(Self.cut, from: [one, far]).parts.first?.node == "n1")
    }

    @Test("a replica that does not reach the cut is not used")
    func unfit() {
        let otherTerm = [TermStart(index: 20, term: 1), TermStart(index: 45, term: 3)]
        for source in [
            Self.source("n2", commit: 49), Self.source("n2", terms: otherTerm), Self.source("n2", snapshots: [55]),
            Self.source("n2", first: 51, snapshots: [40]),
        ] {
            #expect(BackupPlan(Self.cut, from: [source]).missing == [.control])
        }
    }

    @Test("only the log since the last backup is taken where it is still there, else the whole group")
    func since() {
        let last = [GroupCut(group: .control, index: 42, term: 1)]
        let plan = BackupPlan(Self.cut, since: last, from: [Self.source("n2")])
        #expect(Self.names(plan) == ["41.seg"] && plan.parts.first?.content.after == last[0])
        let short = Self.source("n2", first: 51, snapshots: [50])
        #expect(Self.names(BackupPlan(Self.cut, since: last, from: [short])) == ["50.snap"])
        let behind = [GroupCut(group: .control, index: 15, term: 1)]
        let whole = BackupPlan(Self.cut, since: behind, from: [Self.source("n2")])
        #expect(whole.parts.first?.content.after == nil && Self.names(whole)?.count == 4)
        let other = [GroupCut(group: .control, index: 42, term: 7)]
        #expect(BackupPlan(Self.cut, since: other, from: [Self.source("n2")]).parts.first?.content.after == nil)
    }

    @Test("a cut may be the last commit and begin a segment, and an increment is preferred unless it would go back")
    func edges() {
        var cut = Self.cut
        cut.groups[0].index = 51
        #expect(Self.names(BackupPlan(cut, from: [Self.source("n2", commit: 51)]))?.last == "51.seg")
        let sources = [Self.source("n2", first: 51, snapshots: [50]), Self.source("n1", isDirect: false)]
        let last = [GroupCut(group: .control, index: 40, term: 1)]
        #expect(Self.names(BackupPlan(Self.cut, since: last, from: sources)) == ["41.seg"])
        #expect(Self.names(BackupPlan(Self.cut, since: cut.groups, from: sources)) == ["50.snap"])
    }

    @Test("a cut takes each group from the leader with the highest term, and names the groups without one")
    func filling() {
        var cut = Self.cut
        cut.keyPartitions = 1
        let marks = [2, 3, 1].map { (term: Term) in ("n\(term)", [GroupCut(group: .control, index: 9, term: term)]) }
        #expect(cut.fill(from: marks) == [GroupID(rawValue: 1)])
        #expect(cut.leaders == ["n3"] && cut.groups == marks[1].1)
    }

    @Test("a checkpoint is read as it was written, and rejects path traversal in file names")
    func checkpoint() throws {
        var checkpoint = Self.source("n2").checkpoint
        #expect(try Checkpoint(decoding: checkpoint.encoded()) == checkpoint)
        let longest = String(repeating: "a", count: 128)
        #expect(LogFile.isName(longest) && !LogFile.isName(longest + "a"))
        for name in ["../identity", "a/../../identity", "..", ""] {
            checkpoint.groups[0].files[0].name = name
            #expect(throws: DecodeError.self) { try Checkpoint(decoding: checkpoint.encoded()) }
        }
    }

    @Test("groups go to the node with the fewest bytes so far, and the plan adds them up")
    func spread() {
        var (cut, sources) = (Self.cut, [Self.source("n2"), Self.source("n3")])
        var copy = sources[0].checkpoint.groups[0]
        for number in UInt32(1)...3 {
            copy.group = GroupID(rawValue: number)
            cut.groups.append(GroupCut(group: copy.group, index: 50, term: 2))
            cut.leaders.append("n1")
            for row in 0...1 { sources[row].checkpoint.groups.append(copy) }
        }
        let plan = BackupPlan(cut, since: [GroupCut(group: copy.group, index: 42, term: 1)], from: sources)
        #expect(plan.parts.map(\.node) == ["n2", "n3", "n2", "n3"])
        #expect(plan.wholePartitions.map(\.rawValue) == [1, 2])
        #expect(plan.bytes == 115)
    }

    @Test("the segment with a cut comes from an intact replica with the cut's term")
    func segment() {
        let sources = [Self.source("n1", terms: [TermStart(index: 20, term: 1)]), Self.source("n2"), Self.source("n3")]
        let damaged = BackupPlan.Copy(node: "n2", group: .control, file: "41.seg")
        #expect(BackupPlan.segment(with: Self.cut.groups[0], from: sources, without: [damaged])?.node == "n3")
    }
}
