import Admin
import ClusterConfiguration
import EventLoops
import Locks
import Logging
import Primitives

/// The latest events of a node, which it also keeps in its data directory. Bounded, and usable from any thread.
package final class EventLog: Sendable {
    package enum File: String, CaseIterable {
        case cluster = "events.jsonl"
        case clients = "client-events.jsonl"
    }

    /// The text of the last event of a node that stops in order.
    package static let shutdown = "shut down"
    private static let capacity = 2048
    /// Ends the event of a start that follows a crash or a kill.
    private static let unclean = ", after an unclean exit"
    /// For how many milliseconds such a start counts as recent.
    private static let restartWindow: Timestamp = 600_000

    private let file: EventFile?
    private let beforeStart: [StatusReport.Event]
    private let uncleanStarts: [Timestamp]
    private let entries = RankedLock(.registry, [StatusReport.Event]())

    package init(_ setup: any NodeStart, file name: File = .cluster) {
        let path = "\(WorkingDirectory.absolute(setup.own.dataDirectory))/\(name.rawValue)"
        file = EventFile(path: path)
        let earlier = file?.read(last: EventLog.capacity) ?? []
        let wasOrderly = earlier.isEmpty || earlier.last { $0.kind == "node" }?.text == EventLog.shutdown
        let restarts = earlier.filter { $0.kind == "node" && $0.text.hasSuffix(EventLog.unclean) }
        beforeStart = earlier
        uncleanStarts = restarts.map(\.time) + (wasOrderly ? [] : [WallClock.now()])
        guard name == .cluster else { return }
        // In Redis mode, the data directory is optional.
        if file == nil { setup.logger.info("events will not survive a restart: cannot write \(path)") }
        append(kind: "node", "started, version \(BuildInfo.version)" + (wasOrderly ? "" : EventLog.unclean))
    }

    /// How often the node has started after a crash or a kill in the ten minutes before `time`.
    package func uncleanRestarts(at time: Timestamp = WallClock.now()) -> Int {
        uncleanStarts.count { max($0, time) - min($0, time) < EventLog.restartWindow }
    }

    package static func isOwnFile(_ name: String) -> Bool { File.allCases.contains { name.hasPrefix($0.rawValue) } }

    package func append(kind: String, _ text: String, at time: Timestamp = WallClock.now()) {
        let event = StatusReport.Event(time: time, kind: kind, text: text)
        entries.withLock { list in
            if list.count >= EventLog.capacity { list.removeFirst(EventLog.capacity / 4) }
            list.append(event)
        }
        file?.append(event)
    }

    /// Events since the node's start. The newest comes last.
    package func latest(_ count: Int) -> [StatusReport.Event] { entries.withLock { Array($0.suffix(count)) } }

    /// Also has events from before the start, unless some have been dropped in between.
    package var history: [StatusReport.Event] {
        let recent = latest(EventLog.capacity)
        return beforeStart.suffix(max(0, EventLog.capacity * 3 / 4 - recent.count)) + recent
    }

    package func flush() { file?.flush() }
}
