import CPosixShims

/// Reports when a descriptor that belongs to a library is readable. Confined to its shard's loop.
package final class DescriptorWatch: PollHandle, @unchecked Sendable {
    private let loop: EpollLoop
    private let onReadable: () -> Void
    private let onShutdown: () -> Void

    /// Returns nil if the kernel cannot watch the descriptor. The loop retains the watch until `stop` or shutdown.
    package init?(_ watched: Int32, on shard: Shard, readable: @escaping () -> Void, shutdown: @escaping () -> Void) {
        loop = shard.loop
        onReadable = readable
        onShutdown = shutdown
        super.init()
        guard loop.watch(self, watched, VENCEJO_EPOLL_READ) == 0 else { return nil }
    }

    /// Leaves the descriptor open.
    package func stop() {
        if descriptor >= 0 { _ = loop.release(self) }
    }

    override func ready(_ events: UInt32) { onReadable() }

    override func loopEnds() {
        stop()
        onShutdown()
    }
}
