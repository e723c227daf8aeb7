import Glibc

/// Knows whether a program has written to a file and has not closed it yet. Where inotify(7) is not available, or does
/// not see the writer, as on a network file system, the answer is no.
final class WriterWatch {
    private let path: String
    private let descriptor = inotify_init1(Int32(IN_NONBLOCK | IN_CLOEXEC))
    private var watch: Int32 = -1
    private var isOpen = false

    init(_ path: String) {
        self.path = path
        followPath()
    }

    deinit { if descriptor >= 0 { close(descriptor) } }

    func hasWriter() -> Bool {
        followPath()
        // The events of a file have no name, and therefore a fixed size.
        var event = inotify_event()
        while read(descriptor, &event, MemoryLayout<inotify_event>.size) > 0 {
            if event.wd == watch { isOpen = event.mask == UInt32(IN_MODIFY) }
        }
        return isOpen
    }

    /// The path leads to another file once that has been renamed into place.
    private func followPath() {
        let current = inotify_add_watch(descriptor, path, UInt32(IN_MODIFY | IN_CLOSE_WRITE))
        guard current != watch else { return }
        if watch >= 0 { inotify_rm_watch(descriptor, watch) }
        (watch, isOpen) = (current, false)
    }
}
