import SWIM

/// Whether a node admits clients, as it tells the others by gossip.
///
/// Gossip has one flag for a node that admits none, which earlier releases understand too. A starting node differs from
/// a draining one in that it announces no placement table yet.
enum ServingState {
    case starting
    case serving
    case draining

    init(_ metadata: MemberMetadata) {
        self = !metadata.isDraining ? .serving : metadata.placementVersion == 0 ? .starting : .draining
    }

    func write(to metadata: inout MemberMetadata, placementVersion: UInt64) {
        metadata.isDraining = self != .serving
        metadata.placementVersion = self == .starting ? 0 : placementVersion
    }
}
