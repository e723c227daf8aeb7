import Primitives
import SystemOpenSSL

/// Whom `RegionLinks` dial, and how they authenticate.
package struct RegionLinkSettings: Sendable {
    package var peers: [GossipSeed] = []
    /// How many connections to open to each address.
    package var connections = 1
    package var secret: [UInt8]
    /// Also accepted from diallers, unless it is empty.
    package var secondarySecret: [UInt8] = []
    package var tls: TLSContext
    /// The version of the messages, which both ends must share.
    package var version: UInt16
    package var messageLimit: Int
    /// A connection with more unsent bytes than this drops further messages.
    package var queueLimit = 16 << 20
    /// The time limit for a handshake, and for silence afterwards.
    package var timeout = Interval.seconds(10)

    package init(secret: [UInt8], tls: TLSContext, version: UInt16, messageLimit: Int) {
        self.secret = secret
        self.tls = tls
        self.version = version
        self.messageLimit = messageLimit
    }
}

package struct RegionLinkStatistics: Sendable {
    /// Nodes of the other cluster with at least one connection.
    package var linkedNodes = 0
    package var bytesSent: UInt64 = 0
    package var bytesReceived: UInt64 = 0
    /// Messages that had no connection, or found its queue full.
    package var dropped: UInt64 = 0
    /// Why addresses cannot be reached, sorted.
    package var problems: [String] = []

    package init() {}
}
