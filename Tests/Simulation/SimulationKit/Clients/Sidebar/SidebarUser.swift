import ClientProtocol
import JSON
import Primitives

/// A page that keeps unread counts as docs/web/sidebar.md says: it follows a prefix, and calls `unread` only when it
/// is told to. Every count that it is given must be the model's, and in the end, so must those that it has kept.
final class SidebarUser: CentrifugoClient {
    private struct Row {
        var offset: UInt64
        var marker: UInt64
        var unread: Int
    }

    /// A call of `unread`, and what its answer has to include.
    private struct Call {
        let id: UInt64
        let ends: [String: UInt64]
        let markers: [String: UInt64]
        var early: [ServerMessage.Publication] = []
    }

    /// Her token has a filter. See `SimulatedTokens`.
    static let guest = "guest"

    private let user: String
    private var isSubscribed = false
    private var hasLeft = false
    private var isStale = true
    /// An offset was skipped, and no notice has come since. A later marker or call would hide that from the counts.
    private var isOwedNotice = false
    private var rows: [String: Row] = [:]
    private var call: Call?
    private var marks: [UInt64: String] = [:]
    /// By room, the last offset that this subscription has delivered.
    private var delivered: [String: UInt64] = [:]
    private var lastID: UInt64 = 2
    private var slowUntil = Instant.zero
    private var nextDial = Instant.zero

    init(_ simulation: Simulation, user: String) {
        self.user = user
        super.init(simulation)
    }

    private var model: SidebarModel { simulation.sidebar }
    private var isGuest: Bool { user == SidebarUser.guest }

    override func begin() { step() }
    override var isEstablished: Bool { isSubscribed }

    override func forgetSession() {
        (isSubscribed, isStale, isOwedNotice) = (false, true, false)
        (call, marks, delivered) = (nil, [:], [:])
    }

    override var state: String {
        "sidebar of \(user), subscribed: \(isSubscribed), stale: \(isStale), is owed a notice: \(isOwedNotice)"
    }

    override var readingPause: Interval {
        let pause = super.readingPause
        return !isStopped && slowUntil > simulation.now ? slowUntil - simulation.now + pause : pause
    }

    private func step() {
        guard !hasLeft else { return }
        if connection == nil {
            if simulation.now >= nextDial { dial(#"{"token":"\#(user)"}"#) }
        } else if isSubscribed, isStale, call == nil {
            count()
        } else if isSubscribed, !isStopped {
            switch random.below(150) {
            case 0 where !isOwedNotice: moveAway()
            case 1: slowUntil = simulation.now + random.milliseconds(20...800)
            case ..<30: mark(random.pick(SidebarModel.rooms))
            default: break
            }
        }
        after(random.around(.milliseconds(30)) + .milliseconds(1)) { [unowned self] in step() }
    }

    private func send(_ method: String, _ data: String) -> UInt64 {
        lastID += 1
        say(#"{"id":\#(lastID),"rpc":{"method":"vencejo.\#(method)","data":\#(data)}}"#)
        return lastID
    }

    private func count() {
        isStale = false
        let ends = Dictionary(uniqueKeysWithValues: SidebarModel.rooms.map { ($0, model.end(of: $0)) })
        let id = send("unread", #"{"prefix":"\#(SidebarModel.prefix)"}"#)
        call = Call(id: id, ends: ends, markers: model.acknowledged[user] ?? [:])
    }

    private func mark(_ room: String) {
        let end = rows[room]?.offset ?? 0
        let offset = end - min(end, random.below(6))
        model.requested[user, default: [:]][room] = max(offset, model.requested[user]?[room] ?? 0)
        marks[send("mark_read", #"{"channel":"\#(room)","offset":\#(offset)}"#)] = room
    }

    // MARK: Receiving

    override func handle(_ message: ServerMessage.Content, text: [UInt8]) {
        switch message {
        case .reply(id: 1, .success), .push(_, .unsubscribe):
            forgetSession()
            say(#"{"id":2,"subscribe":{"channel":"\#(SidebarModel.prefix)*","data":{"vencejo.prefix":true}}}"#)
        case .reply(id: 2, .success): isSubscribed = true
        case .reply(let id, .failure) where id <= 2:
            moveAway()
            // The cluster may never reach the level, and a stream of reconnects would keep it from settling.
            if isStopped { nextDial = simulation.now + .seconds(5) }
        case .reply(let id, _): take((try? JSONMembers(text))?.object("rpc")?.object("data"), answering: id)
        case .push(_, .publication(let publication)): receive(publication)
        case .ping, .push: break
        }
    }

    private func take(_ result: JSONMembers?, answering id: UInt64) {
        if let room = marks.removeValue(forKey: id), let result {
            model.openRooms.insert(room)
            let marker = UInt64(result.seconds("marker") ?? 0)
            model.acknowledged[user, default: [:]][room] = max(marker, model.acknowledged[user]?[room] ?? 0)
        }
        guard let answered = call, answered.id == id else { return }
        call = nil
        guard let result else { return isStale = true }
        rows = [:]
        for row in result.objects("channels") ?? [] { take(row) }
        for room in SidebarModel.rooms where connection?.isToPrimary == true {
            let row = rows[room] ?? Row(offset: 0, marker: 0, unread: 0)
            expect(row.offset >= answered.ends[room] ?? 0, "was told an outdated end of \(room)")
            expect(row.marker >= answered.markers[room] ?? 0, "has lost her marker in \(room)")
        }
        let wasOwedNotice = isOwedNotice
        for publication in answered.early { apply(publication) }
        // The notice for a gap among these may be among them too.
        if isStale { isOwedNotice = wasOwedNotice }
    }

    private func take(_ fields: JSONMembers) {
        func number(_ name: String) -> UInt64 { UInt64(fields.seconds(name) ?? 0) }
        let room = fields.string("channel") ?? ""
        let row = Row(offset: number("offset"), marker: number("marker"), unread: Int(number("unread")))
        if row.offset > model.end(of: room) { simulation.examineLogs() }
        let unread = model.unread(in: room, at: row.offset, after: row.marker, ofGuest: isGuest)
        expect(row.unread == unread, "was told \(row) of \(room), where \(unread) messages are unread")
        expect(row.marker <= model.requested[user]?[room] ?? 0, "has a marker in \(room) that she has not set")
        rows[room] = row
    }

    private func receive(_ publication: ServerMessage.Publication) {
        let tags = try? JSONMembers(publication.tags)
        if publication.offset > 0, let room = tags?.string("vencejo.channel") {
            let offset = publication.offset
            expect(offset > delivered[room] ?? 0, "got \(room) \(offset) twice or out of order")
            delivered[room] = offset
            if offset > model.end(of: room) { simulation.examineLogs() }
            let message = tags?.string("vencejo.message").flatMap { UInt64($0) } ?? offset
            let then = tags?.string("vencejo.change") == "remove" ? offset - 1 : offset
            let isVisible = model.messages(in: room, at: then, ofGuest: isGuest).contains(message)
            expect(isVisible, "got \(room) \(offset), which she must not see")
        }
        if tags?.string("vencejo.event") == "missed" { isOwedNotice = false }
        if call == nil { apply(publication) } else { call?.early.append(publication) }
    }

    private func apply(_ publication: ServerMessage.Publication) {
        let tags = try? JSONMembers(publication.tags)
        let room = tags?.string("vencejo.channel") ?? ""
        let read = tags?.string("vencejo.event") == "read" ? try? JSONMembers(publication.data) : nil
        // The guest's filter skips offsets too.
        if !isGuest, !isStale, let known = rows[room]?.offset,
            publication.offset > known + 1 || UInt64(read?.seconds("offset") ?? 0) > known
        {
            isOwedNotice = true
        }
        if let read { return take(read) }
        guard tags?.string("vencejo.event") != "missed", var row = rows[room] else { return isStale = true }
        guard publication.offset > row.offset else { return }
        row.offset = publication.offset
        switch tags?.string("vencejo.change") {
        case nil: row.unread += 1
        case "remove" where tags?.string("vencejo.message").flatMap({ UInt64($0) }) ?? 0 > row.marker: row.unread -= 1
        default: break
        }
        rows[room] = row
    }

    private func expect(_ condition: Bool, _ otherwise: @autoclosure () -> String) {
        guard !condition, !simulation.mayHaveLostWrites else { return }
        simulation.fail("browser \(number) of \(user) \(otherwise())")
    }

    /// Leaves afterwards, so that `LifecycleCheck` need not know it.
    override func check(in cluster: SimulatedCluster) {
        defer {
            hasLeft = true
            moveAway()
        }
        guard !model.openRooms.isEmpty, !simulation.mayHaveLostWrites else { return }
        simulation.wait(.seconds(30), "browser \(number) has the right unread counts") {
            simulation.examineLogs()
            return isSubscribed && !isStale && !isOwedNotice && call == nil
                && SidebarModel.rooms.allSatisfy { room in
                    let marker = rows[room]?.marker ?? 0
                    return marker >= model.acknowledged[user]?[room] ?? 0
                        && rows[room]?.unread ?? 0
                            == model.unread(in: room, at: model.end(of: room), after: marker, ofGuest: isGuest)
                }
        }
        if rows.values.contains(where: { $0.marker > 0 && $0.unread > 0 }) { simulation.sometimes.note(.countsExact) }
    }
}
