import Broker
import ClusterConfiguration
import Hubs
import PeerProtocol
import Primitives
import RESP
import RedisBackplane
import Rooms

/// What a takeover needs from the node that runs it. All members can be used from any thread.
package protocol TakeoverHost: Sendable {
    var configuration: ClusterConfiguration { get }
    var members: [ClusterNode] { get }

    /// False if the node knows of a problem in the cluster, such as missing replicas.
    func isClusterHealthy() async -> Bool
    /// Nil unless the node is connected to the Redis that holds the rooms.
    func source() async -> (any TakeoverSource)?
    /// The replicated record of the takeover. Nil once the cluster serves the rooms.
    func record() async -> Takeover?
    /// Compare-and-set on the record; nil removes it. Returns false if the record is no longer `expected`.
    func replace(_ expected: Takeover, by wanted: Takeover?) async throws -> Bool
    /// Writes encoded parts of rooms to the cluster's log, and returns their outcomes in the same order.
    func store(_ parts: [(room: RoomName, part: [UInt8])]) async -> [Result<PublishOutcome, RequestError>]
    /// Stores revocations of tokens in the cluster.
    func adopt(revocations: [RevocationTable.Row]) async throws
    func logFailure(_ error: any Error)
}

/// The Redis servers whose rooms are taken over.
package protocol TakeoverSource: Sendable {
    /// The configuration as a node in Redis mode would see it.
    var configuration: ClusterConfiguration { get }
    var topology: RedisTopology { get }

    func masters() async -> [RedisAddress]
    /// Returns one reply for each command. Without a master, each goes to the server of its key.
    func ask(_ commands: [RESPCommand], at master: RedisAddress?) async throws -> [RESPValue]
}
