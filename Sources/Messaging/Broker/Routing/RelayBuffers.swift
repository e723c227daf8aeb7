import PeerProtocol

/// The lists that relays and the owners on their shard pass to each other. They are empty between calls.
final class RelayBuffers {
    var commands: [ArraySlice<UInt8>] = []
    var results: [PublishedResults.Result] = []
}
