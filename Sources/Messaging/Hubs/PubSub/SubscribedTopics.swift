import Primitives
import Rooms

/// The rooms and patterns that have subscribers at a hub. `SubscriberCensus` polls their changes, and reports them to
/// the key partitions, which need them for the result of a script's `PUBLISH`.
package struct SubscribedTopics {
    package enum Topic {
        case room(RoomName)
        case pattern(Glob)
    }

    let registry: SessionRegistry
    let patterns: PatternSubscriptions

    package var count: Int { registry.roomCount + patterns.all.count }
    package var all: [Topic] { registry.roomNames.map(Topic.room) + patterns.all.map(Topic.pattern) }

    package func contains(_ topic: Topic) -> Bool {
        switch topic {
        case .room(let name): registry.room(named: name) != nil
        case .pattern(let glob): patterns.all.contains(glob)
        }
    }

    /// Starts to record changes. They pile up until `takeChanges` is called, so call that regularly.
    package func startWatching() {
        registry.changedRooms = []
        patterns.changedPatterns = []
    }

    /// Returns the topics that have got their first subscriber or lost their last one since the last call.
    package func takeChanges() -> [Topic] {
        defer { startWatching() }
        return (registry.changedRooms ?? []).map(Topic.room) + (patterns.changedPatterns ?? []).map(Topic.pattern)
    }
}
