import Broker
import Primitives
import Testing

@Suite("Verdicts on data directories")
struct DirectoryVerdictTests {
    /// What happened since the node last started.
    enum Event { case shutdown, reboot, clone, overwrite, restoredFile, holes, distrust, adopt, catchUp, recover }

    struct Row {
        let events: [Event]
        var evidence: DirectoryVerdict.Evidence?
        var doubt = LogDoubt.none
        var isUndecided = false
        var move = DirectoryVerdict.Move.unnecessary
    }

    static let rows: [Row] = [
        Row(events: []),
        Row(events: [.shutdown]),
        Row(events: [.shutdown, .reboot]),
        Row(events: [.reboot], doubt: .keys),
        Row(events: [.holes]),
        Row(events: [.shutdown, .clone], evidence: .cloned, isUndecided: true, move: .allowed),
        Row(events: [.shutdown, .overwrite], evidence: .overwritten, isUndecided: true, move: .allowed),
        Row(events: [.clone, .overwrite], evidence: .cloned, isUndecided: true, move: .unclean),
        Row(events: [.clone, .reboot], evidence: .cloned, doubt: .keys, isUndecided: true, move: .unclean),
        Row(events: [.shutdown, .clone, .holes], evidence: .cloned, doubt: .all, move: .distrusted),
        Row(events: [.shutdown, .restoredFile], evidence: .declaredRestored, doubt: .all, move: .distrusted),
        Row(events: [.overwrite, .restoredFile], evidence: .overwritten, doubt: .all, move: .distrusted),
        Row(events: [.distrust], evidence: .foundEarlier, doubt: .all, move: .distrusted),
        Row(events: [.distrust, .catchUp], evidence: .foundEarlier, doubt: .all, move: .distrusted),
        Row(events: [.clone, .adopt]),
        Row(events: [.clone, .distrust, .adopt, .reboot], doubt: .all),
        Row(events: [.clone, .distrust, .adopt, .catchUp]),
        Row(events: [.distrust, .adopt, .clone], evidence: .cloned, doubt: .all, isUndecided: true, move: .distrusted),
        Row(events: [.clone, .distrust, .recover, .reboot]),
    ]

    private func verdict(after events: [Event], unsyncedLogs: LogDoubt = .keys, hasRecord: Bool = true)
        -> DirectoryVerdict
    {
        var facts = DirectoryFacts(lock: FileBirth(inode: 7, time: 100), boot: [1])
        var record = DirectoryVerdict(stored: nil, facts: facts).record
        for event in events {
            switch event {
            case .shutdown: record.noteCleanShutdown()
            case .reboot: facts.boot = [2]
            case .clone: facts.lock.time += 1
            case .overwrite: facts.isSealBroken = true
            case .restoredFile: facts.hasRestoredFile = true
            case .holes: facts.hasLogHoles = true
            case .distrust: record.distrust()
            case .adopt: record.adopt(lock: facts.lock)
            case .catchUp: record.endDoubt()
            case .recover: record.adoptAfterRecovery(lock: facts.lock)
            }
        }
        return DirectoryVerdict(stored: hasRecord ? record : nil, facts: facts, unsyncedLogs: unsyncedLogs)
    }

    @Test("the stored record and the facts determine the verdict", arguments: rows)
    func startup(row: Row) throws {
        let found = verdict(after: row.events)
        #expect(found.evidence == row.evidence)
        #expect(found.record.doubt == row.doubt)
        #expect(found.isUndecided == row.isUndecided)
        #expect(found.hasRebooted == row.events.contains(.reboot))
        #expect(found.move(afterCrash: false) == row.move)
        let afterCrash = row.move == .unclean ? .allowed : row.move
        #expect(found.move(afterCrash: true) == afterCrash)
        #expect(try DirectoryRecord(decoding: found.record.encoded) == found.record)
    }

    @Test("a directory without a record is the original", arguments: rows)
    func firstStart(row: Row) {
        let found = verdict(after: row.events, hasRecord: false)
        #expect(!found.mayBeOutdated)
        #expect(!found.hasRebooted)
    }

    @Test("a power failure puts only unsynced logs in doubt", arguments: [LogDoubt.none, .keys, .all])
    func powerFailure(unsyncedLogs: LogDoubt) {
        #expect(verdict(after: [.reboot], unsyncedLogs: unsyncedLogs).record.doubt == unsyncedLogs)
    }

    @Test("a clone enters in doubt unless it was declared moved and is not distrusted")
    func admission() {
        let cloned = DirectoryVerdict.Admission.restored(reason: DirectoryVerdict.Evidence.cloned.description)
        let rows: [(events: [Event], loss: String?, isDeclared: Bool, expected: DirectoryVerdict.Admission)] = [
            ([], nil, false, .original),
            ([], nil, true, .original),
            ([], "lost", false, .restored(reason: "lost")),
            ([.clone], nil, false, cloned),
            ([.clone], "lost", false, cloned),
            ([.clone], nil, true, .moved),
            ([.clone, .holes], nil, true, cloned),
            ([.clone, .distrust], "lost", true, cloned),
        ]
        for row in rows {
            let found = verdict(after: row.events)
            let isMoved = found.record.isMoved(declared: row.isDeclared)
            #expect(found.admission(reportedLoss: row.loss, isMoved: isMoved) == row.expected, "\(row)")
        }
    }

    @Test("files differ only if the file system proves it")
    func births() {
        let file = FileBirth(inode: 1, time: 5)
        let rows: [(FileBirth, FileBirth, Bool)] = [
            (file, file, false),
            (file, FileBirth(inode: 1, time: 6), true),
            (file, FileBirth(inode: 2, time: 5), true),
            (file, FileBirth(inode: 1), false),
            (file, FileBirth(inode: 2), true),
            (file, FileBirth(), false),
            (FileBirth(inode: 1), FileBirth(inode: 2), false),
        ]
        for (first, second, expected) in rows {
            #expect(first.differs(from: second) == expected)
            #expect(second.differs(from: first) == expected)
        }
    }
}
