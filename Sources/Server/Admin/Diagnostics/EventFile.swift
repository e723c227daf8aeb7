import Dispatch
import FoundationEssentials
import Glibc
import Locks

/// Keeps events across restarts, as lines of JSON in a file and its predecessor, `path.1`.
///
/// Events often report a slow or full disk, so `append` never waits for it, and lines that cannot be written are tried
/// again with the next one. The descriptor is confined to the queue.
package final class EventFile: @unchecked Sendable {
    private static let unwrittenMax = 2048

    private let path: String
    private let sizeMax: Int
    private let queue = DispatchQueue(label: "events")
    private let waiting = Lock<[StatusReport.Event]>([])
    private var descriptor: Int32

    /// Returns nil if the file cannot be opened.
    package init?(path: String, sizeMax: Int = 1 << 20) {
        let descriptor = EventFile.open(path)
        guard descriptor >= 0 else { return nil }
        self.path = path
        self.sizeMax = sizeMax
        self.descriptor = descriptor
        // A crash may have left half a line, which must not swallow the next one.
        var last = UInt8(ascii: "\n")
        _ = pread(descriptor, &last, 1, max(0, lseek(descriptor, 0, SEEK_END) - 1))
        if last != UInt8(ascii: "\n") { _ = write(descriptor, "\n", 1) }
    }

    deinit { close(descriptor) }

    /// The newest events on disk, oldest first. Damaged lines are skipped.
    package func read(last count: Int) -> [StatusReport.Event] {
        let files = [path + ".1", path].compactMap { try? Data(contentsOf: URL(filePath: $0)) }
        let lines = files.flatMap { [UInt8]($0).split(separator: UInt8(ascii: "\n")) }
        return lines.suffix(count).compactMap { try? AdminJSON.decode(StatusReport.Event.self, from: Array($0)) }
    }

    package func append(_ event: StatusReport.Event) {
        waiting.withLock { if $0.count < EventFile.unwrittenMax { $0.append(event) } }
        queue.async { self.writeWaiting() }
    }

    /// Waits until everything is written.
    package func flush() { queue.sync { writeWaiting() } }

    private func writeWaiting() {
        let events = waiting.withLock { $0 }
        guard !events.isEmpty else { return }
        if lseek(descriptor, 0, SEEK_END) >= sizeMax { rotate() }
        let size = lseek(descriptor, 0, SEEK_END)
        let text = Array(events.map { AdminJSON.encode($0) + "\n" }.joined().utf8)
        if write(descriptor, text, text.count) == text.count {
            waiting.withLock { $0.removeFirst(events.count) }
        } else {
            ftruncate(descriptor, size)
        }
    }

    private func rotate() {
        rename(path, path + ".1")
        let next = EventFile.open(path)
        guard next >= 0 else { return }
        close(descriptor)
        descriptor = next
    }

    private static func open(_ path: String) -> Int32 {
        Glibc.open(path, O_RDWR | O_APPEND | O_CREAT | O_CLOEXEC, 0o640)
    }
}
