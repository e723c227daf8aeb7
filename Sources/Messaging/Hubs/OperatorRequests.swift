/// Requests that a node makes to a shard's hub on behalf of an operator, bypassing the permissions and rate limits of
/// clients. Confined to the shard's loop.
package final class OperatorRequests {
    private struct Batch {
        var answers: [EdgeDirective?]
        var missing: Int
        var done: ([EdgeDirective]?) -> Void
    }

    private var batches: [SessionID: Batch] = [:]

    package init() {}

    /// Calls `request` with the tokens of the commands `0..<count`. `done` gets the answers in that order, or nil if
    /// the hub has no free session.
    package func ask(
        _ hub: Hub,
        count: Int,
        _ request: (RequestToken) -> Void,
        done: @escaping ([EdgeDirective]?) -> Void
    ) {
        guard count > 0 else { return done([]) }
        guard let session = hub.openSession() else { return done(nil) }
        batches[session] = Batch(answers: Array(repeating: nil, count: count), missing: count, done: done)
        for command in 0..<UInt64(count) { request(RequestToken(session: session, command: command)) }
    }

    package func handle(_ directives: [EdgeDirective], _ hub: Hub) {
        guard !batches.isEmpty else { return }
        for directive in directives {
            switch directive {
            case .published(let token, _), .history(let token, _, _), .channels(let token, _), .keys(let token, _):
                guard var batch = batches.removeValue(forKey: token.session) else { continue }
                assert(batch.answers[Int(token.command)] == nil, "a request is answered once")
                batch.answers[Int(token.command)] = directive
                batch.missing -= 1
                if batch.missing > 0 {
                    batches[token.session] = batch
                } else {
                    hub.closeSession(token.session)
                    batch.done(batch.answers.compactMap { $0 })
                }
            default: break
            }
        }
    }
}
