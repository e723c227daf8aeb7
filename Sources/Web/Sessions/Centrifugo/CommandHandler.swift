import Access
import ClientProtocol
import Hubs
import Primitives

/// Handles one group of a `CentrifugoSession`'s commands. Handlers without state are made for each command, and the
/// others on first use, so that an idle connection pays for none of them.
protocol CommandHandler {
    var session: CentrifugoSession { get }
}

extension CommandHandler {
    var edge: ClientEdge { session.edge }
    var identity: Identity { session.identity }
    var format: ClientFormat { session.format }
    var encoding: CentrifugoEncoding { session.form.encoding as? CentrifugoEncoding ?? .init(format: format) }

    func reply(_ id: UInt32, _ error: ClientError) { session.reply(id, error) }
    func send(_ body: (inout ByteWriter) -> Void) { session.send(body) }
}
