import Access
import Dispatch
import FoundationEssentials
import Glibc
import JSON
import Locks
import Primitives
import Rooms
import SystemOpenSSL

/// A file with what operators have done, and who has used rooms that are audited: one JSON object for each line. Each
/// line has the digest of the one before it, so a line that is changed or removed later breaks the chain. Only the
/// newest lines can be removed or changed unnoticed.
///
/// Its state is confined to its queue, except for what waits to be written.
package final class AuditLog: @unchecked Sendable {
    package struct Entry: Hashable, Sendable {
        package enum Subject: String, Sendable {
            /// A command to the admin port, an administrative one of a Redis client, or a reload.
            case command
            /// A request to the admin port that only reads.
            case query
            /// A change of Redis users.
            case acl
            /// A message to an audited room.
            case publish
            /// A subscription to an audited room, or a read of its history.
            case read
            /// A command that names an audited key.
            case key
            /// A client that was turned away or disconnected.
            case refusal
            /// Lines are missing, because they arrived faster than they could be written.
            case overflow
        }

        package let subject: Subject
        /// What was done, without secrets.
        package var what: String
        /// What was done in a room, unless it was an ordinary publish or read.
        fileprivate var operation = ""
        /// Who did it, if authenticated.
        package var user = ""
        /// Who the client says it is.
        package var unprovenUser = ""
        /// The protocol, if it is not a WebSocket or the admin port.
        package var via = ""
        /// The address from which it came.
        package var client: String
        /// Also in the response, and in the logs of programs that send one.
        package var request = ""
        /// The status of the response. 0: none.
        package var status: UInt16 = 0
        /// Why it was refused. Empty: it was not.
        package var refusal = ""
        /// How often it has happened.
        fileprivate var count = 1

        package init(_ subject: Subject, what: String, client: String) {
            self.subject = subject
            self.what = what
            self.client = client
        }
    }

    package struct Failure: Error, CustomStringConvertible { package let description: String }

    private let path: String
    private let node: String
    private let archive: AuditArchive
    private let countsRepeats: Bool
    private let onFailure: @Sendable (String) -> Void
    private let queue = DispatchQueue(label: "audit")
    private var descriptor: Int32
    private var size: Int
    private var last: String
    /// No new file could be opened.
    private var keepsOldFile = false
    /// The start of the latest line. Formatting a time is slow, so the lines of one second share it.
    private var opening = (second: -Double.infinity, text: [UInt8]())

    /// Tells entries apart byte for byte. Strings compare by Unicode equivalence, which would merge different names.
    private struct RepeatKey: Hashable {
        let entry: Entry

        static func == (left: Self, right: Self) -> Bool {
            let (left, right) = (left.entry, right.entry)
            return left == right && left.what.utf8.elementsEqual(right.what.utf8)
                && left.user.utf8.elementsEqual(right.user.utf8)
                && left.unprovenUser.utf8.elementsEqual(right.unprovenUser.utf8)
        }

        func hash(into hasher: inout Hasher) {
            hasher.combine(entry)
            // Otherwise, all spellings of a name would collide.
            for var name in [entry.what, entry.user, entry.unprovenUser] {
                name.withUTF8 { hasher.combine(bytes: UnsafeRawBufferPointer($0)) }
            }
        }
    }

    private struct Waiting {
        var entries: [(entry: Entry, time: Date)] = []
        /// The rows of `entries`, if repeats are counted.
        var rows: [RepeatKey: Int] = [:]
        /// Entries dropped because the queue was full.
        var left: UInt64 = 0
        var isScheduled = false
        /// Entries that were never written.
        var lost: UInt64 = 0
    }

    private let waiting = RankedLock(.registry, Waiting())
    private static let waitingMax = 65_536

    /// Continues a file that exists. Throws if it cannot be written.
    ///
    /// - Parameter countsRepeats: gathers entries for a quarter of a second, and writes equal ones as one line. This
    ///   bounds the syncs that a flood of requests can cause.
    package init(
        path: String,
        node: String,
        sizeMax: Int,
        filesMax: Int,
        retention: Interval = .zero,
        countsRepeats: Bool = false,
        onFailure: @escaping @Sendable (String) -> Void
    ) throws(Failure) {
        self.path = path
        self.node = node
        archive = AuditArchive(path: path, sizeMax: sizeMax, filesMax: filesMax, retention: Int(retention.seconds))
        self.countsRepeats = countsRepeats
        self.onFailure = onFailure
        descriptor = try AuditLog.open(path)
        let content = AuditLog.read(path) ?? []
        // What follows the last line end was being written when the process was killed.
        size = content.lastIndex(of: UInt8(ascii: "\n")).map { $0 + 1 } ?? 0
        let lines = content[..<size].split(separator: UInt8(ascii: "\n"))
        // Right after a rotation, the chain continues from the previous file.
        let before = lines.last ?? archive.newestEnd?.split(separator: UInt8(ascii: "\n")).last
        last = before.map { AuditLog.digest(Array($0)) } ?? ""
        if size < content.count { ftruncate(descriptor, off_t(size)) }
        if retention > .zero { queue.sync { expirePeriodically() } }
    }

    deinit { close(descriptor) }

    /// Returns immediately. The line is written in the background.
    package func write(_ entry: Entry) {
        let time = Date()
        let key = countsRepeats ? RepeatKey(entry: entry) : nil
        let mustSchedule = waiting.withLock { waiting in
            if let key, let row = waiting.rows[key] {
                waiting.entries[row].entry.count += 1
                return false
            }
            guard waiting.entries.count < AuditLog.waitingMax else {
                waiting.left += 1
                return false
            }
            if let key { waiting.rows[key] = waiting.entries.count }
            waiting.entries.append((entry, time))
            defer { waiting.isScheduled = true }
            return !waiting.isScheduled
        }
        guard mustSchedule else { return }
        queue.asyncAfter(deadline: .now() + .milliseconds(countsRepeats ? 250 : 0)) { self.writeWaiting() }
    }

    /// Waits until everything is written.
    package func flush() { queue.sync { writeWaiting() } }

    /// The number of lines that should be in the files and are not.
    package var lost: UInt64 { waiting.withLock(\.lost) }

    private func writeWaiting() {
        var (entries, left) = waiting.withLock { waiting in
            defer { waiting = Waiting(lost: waiting.lost) }
            waiting.lost += waiting.left
            return (waiting.entries, waiting.left)
        }
        if left > 0 {
            entries.append((Entry(.overflow, what: "\(left) lines are missing", client: ""), Date()))
            onFailure("\(path): \(left) lines arrived faster than they could be written")
        }
        guard entries.isEmpty || followPath() else { return waiting.withLock { $0.lost += UInt64(entries.count) } }
        // All lines for one file are written together.
        var rest = entries[...]
        while !rest.isEmpty {
            if size >= archive.sizeMax || archive.isRotationDue(at: Glibc.time(nil)) { rotate() }
            var (text, digest, count) = ([UInt8](), last, 0)
            // After a failed rotation, the full file gets one line after the other.
            while let (entry, time) = rest.first, text.isEmpty || size + text.count < archive.sizeMax {
                let line = line(entry, at: time, after: digest)
                digest = AuditLog.digest(line)
                text += line
                text.append(UInt8(ascii: "\n"))
                count += 1
                rest.removeFirst()
            }
            write(text, count, digest)
        }
    }

    /// Reopens the file if another program, such as logrotate, has moved or removed it, and notices if it was
    /// truncated. Returns false if lines would go to a deleted file.
    private func followPath() -> Bool {
        var (opened, named) = (stat(), stat())
        fstat(descriptor, &opened)
        if stat(path, &named) != 0 || (named.st_dev, named.st_ino) != (opened.st_dev, opened.st_ino) {
            reopen()
            fstat(descriptor, &opened)
        }
        size = opened.st_size
        return opened.st_nlink > 0
    }

    private func write(_ text: [UInt8], _ count: Int, _ digest: String) {
        let written = Glibc.write(descriptor, text, text.count)
        guard written == text.count, fdatasync(descriptor) == 0 else {
            let reason = written < 0 ? String(cString: strerror(errno)) : "the disk is full"
            ftruncate(descriptor, off_t(size))
            waiting.withLock { $0.lost += UInt64(count) }
            return onFailure("\(path): \(reason)")
        }
        size += written
        last = digest
    }

    private func line(_ entry: Entry, at time: Date, after last: String) -> [UInt8] {
        let second = time.timeIntervalSince1970.rounded(.down)
        if second != opening.second {
            let formatted = Date(timeIntervalSince1970: second).formatted(.iso8601)
            opening = (second, Array("{\"time\":\"\(formatted)\"".utf8))
        }
        var line: [UInt8] = []
        line.reserveCapacity(256)
        line += opening.text
        func add(_ name: String, _ value: String, evenIfEmpty: Bool = false) {
            guard evenIfEmpty || !value.isEmpty else { return }
            line.append(UInt8(ascii: ","))
            JSONWriter.append(text: name, to: &line)
            line.append(UInt8(ascii: ":"))
            JSONWriter.append(text: value, to: &line)
        }
        add("node", node)
        add("event", entry.subject.rawValue)
        add("what", entry.what)
        add("operation", entry.operation)
        add("user", entry.user)
        add("unproven_user", entry.unprovenUser)
        add("client", entry.client)
        add("via", entry.via)
        add("request", entry.request)
        add("refused", entry.refusal)
        if entry.count > 1 { line += ",\"count\":\(entry.count)".utf8 }
        if entry.status > 0 { line += ",\"status\":\(entry.status)".utf8 }
        add("previous", last, evenIfEmpty: true)
        line.append(UInt8(ascii: "}"))
        return line
    }

    /// Lines expire even if no new ones are written.
    private func expirePeriodically() {
        if archive.isRotationDue(at: time(nil)) { rotate() } else { prune() }
        queue.asyncAfter(deadline: .now() + .seconds(min(60, archive.period))) { [weak self] in
            self?.expirePeriodically()
        }
    }

    private func prune() {
        guard archive.prune(at: time(nil)) > 0 else { return }
        onFailure(
            "\(path): out of space, so lines younger than admin.audit_retention were removed: raise admin.audit_files"
        )
    }

    private func rotate() {
        archive.rotate()
        prune()
        reopen()
    }

    private func reopen() {
        let next: Int32
        do throws(Failure) {
            next = try AuditLog.open(path)
        } catch {
            // Report this once, not for every subsequent line.
            if !keepsOldFile { onFailure("cannot rotate the file: \(error)") }
            keepsOldFile = true
            return
        }
        keepsOldFile = false
        close(descriptor)
        descriptor = next
        size = 0
    }

    private static func open(_ path: String) throws(Failure) -> Int32 {
        let descriptor = Glibc.open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw Failure(description: "\(path): \(String(cString: strerror(errno)))") }
        return descriptor
    }

    private static func read(_ path: String) -> [UInt8]? {
        (try? Data(contentsOf: URL(filePath: path))).map { Array($0) }
    }

    private static func digest(_ line: [UInt8]) -> String { String(decoding: Digest.hexadecimal(line), as: UTF8.self) }

    // MARK: Checking

    /// Checks the chain through files, the oldest first. Returns the number of lines, or throws where it is broken.
    package static func check(_ paths: [String]) throws(Failure) -> Checked {
        var last: String?
        var checked = Checked()
        for path in paths {
            guard let content = read(path) else { throw Failure(description: "\(path) cannot be read") }
            for (index, line) in content.split(separator: UInt8(ascii: "\n")).enumerated() {
                let line = Array(line)
                let mark = Array("\"previous\":\"".utf8)
                guard let start = line.indices.last(where: { line[$0...].starts(with: mark) }) else {
                    throw Failure(description: "\(path), line \(index + 1): the line is incomplete")
                }
                let previous = String(decoding: line[(start + mark.count)...].dropLast(2), as: UTF8.self)
                if let last, previous != last {
                    throw Failure(description: "\(path), line \(index + 1): the preceding lines have been changed")
                }
                if last == nil { checked.lacksEarlierLines = !previous.isEmpty }
                last = digest(line)
                checked.lines += 1
            }
        }
        return checked
    }

    package struct Checked: Equatable, Sendable {
        package var lines = 0
        /// The chain starts before these lines. The earlier ones are usually in older files, which may have been
        /// removed.
        package var lacksEarlierLines = false

        package init(lines: Int = 0, lacksEarlierLines: Bool = false) {
            self.lines = lines
            self.lacksEarlierLines = lacksEarlierLines
        }
    }
}

extension AuditLog: DenialAudit {
    package func note(refusal: String, _ text: String) { note(refusal: refusal, text, via: "") }

    package func note(refusal: String, _ text: String, via: String) {
        var entry = Entry(.refusal, what: String(decoding: text.utf8.prefix(512), as: UTF8.self), client: "")
        entry.refusal = refusal
        entry.via = via
        write(entry)
    }

    package func note(
        _ identity: Identity,
        _ action: Action,
        _ room: RoomName,
        operation: String,
        refusal: PolicyRefusal?
    ) {
        note(identity, action, room, operation, refusal.map { "\($0)" } ?? "")
    }

    package func note(_ identity: Identity, _ room: RoomName, operation: String, conflict: String) {
        note(identity, .publish, room, operation, conflict)
    }

    private func note(_ identity: Identity, _ action: Action, _ room: RoomName, _ operation: String, _ refusal: String)
    {
        var entry = Entry(action == .publish ? .publish : .read, what: room.description, client: identity.address)
        let user = String(decoding: identity.user, as: UTF8.self)
        if identity.hasProvenName { entry.user = user } else { entry.unprovenUser = user }
        entry.operation = operation
        if identity.isBackend { entry.via = "api" }
        if let name = identity.key?.name, !name.isEmpty { entry.via = "api:\(name)" }
        entry.refusal = refusal
        write(entry)
    }
}
