import Glibc

/// One client connection of the load generator.
final class Connection {
    enum State {
        /// Not usable yet: waits for the HTTP upgrade, then for the reply to the connect command.
        case opening
        case ready
        case closed
    }

    let descriptor: Int32
    /// The index in the loop's list of connections.
    let token: Int
    /// The benchmark's own number for this connection.
    var tag: Int
    var framing: Framing
    var state = State.opening
    /// Nil if messages are sent without a protocol around them.
    let encoding: Encoding?
    /// The number of the last command on this connection.
    var lastCommand: UInt64 = 0

    var tls: TLSClient.Session?

    /// Bytes to write. The first `sent` of them are written.
    var output: [UInt8] = []
    var sent = 0
    /// The incomplete message at the end of the last read.
    var carry: [UInt8] = []
    var waitsForWrite = false
    var isDirty = false

    init(descriptor: Int32, token: Int, tag: Int, framing: Framing, encoding: Encoding?) {
        self.descriptor = descriptor
        self.token = token
        self.tag = tag
        self.framing = framing
        self.encoding = encoding
    }
}
