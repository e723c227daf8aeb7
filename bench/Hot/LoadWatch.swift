import Locks

/// Collects the nodes' events about load, on a separate thread, so that a slow answer does not delay the load.
final class LoadWatch: Sendable {
    struct Event {
        /// When this process first saw the event.
        var at: UInt64
        /// When the event happened, by the node's clock.
        var time: UInt64
        var text: String
    }

    private struct Seen {
        var isOver = false
        var events: [Event] = []
    }

    private let seen = Lock(Seen())

    init(_ nodes: [ClusterFile.Node]) {
        startThread { [self] in
            while !seen.withLock({ $0.isOver }) {
                for node in nodes { note(NodeStatus.ask(node)?.events ?? []) }
                Clock.sleep(milliseconds: 250)
            }
        }
    }

    func stop() { seen.withLock { $0.isOver = true } }

    var events: [Event] { seen.withLock { $0.events } }

    /// Returns when the first event with this prefix was seen.
    func first(_ beginning: String) -> UInt64? {
        seen.withLock { $0.events.first { $0.text.hasPrefix(beginning) }?.at }
    }

    private func note(_ events: [NodeStatus.Event]) {
        for event in events where event.kind == "load" {
            seen.withLock { seen in
                guard !seen.events.contains(where: { $0.text == event.text && $0.time == event.time }) else { return }
                seen.events.append(Event(at: Clock.now(), time: event.time, text: event.text))
            }
        }
    }
}
