import Broker
import Hubs
import Primitives
import Rooms

/// A backend that publishes, edits, appends to and removes messages, and finds them in the folded history. It repeats
/// each write that an idempotency key or an expected version makes safe, until it has an outcome.
final class Editor: Client {
    private struct Write {
        var piece: String
        var body: MessageBody
        var key: ArraySlice<UInt8> = []
        var terms = ChangeTerms()
    }

    private enum Request {
        case write(Write)
        case read(since: UInt64?, isReverse: Bool)
    }

    private var pending: (command: UInt64, request: Request)?
    private var unanswered: Write?
    /// The messages that it has seen last. Their versions may be outdated.
    private var targets: [(message: UInt64, terms: ChangeTerms)] = []
    private var pieces = 0

    override func begin() { step() }

    override func disconnected(_ connection: Connection) {
        guard self.connection === connection else { return }
        self.connection = nil
        pending = nil
    }

    private func step() {
        guard !isStopped else { return }
        if pending == nil, connection != nil || connect() != nil {
            if let unanswered {
                send(.write(unanswered))
            } else if draw() % 5 == 0 {
                let since: UInt64? = draw() % 2 == 0 ? nil : targets.first?.message
                send(.read(since: since, isReverse: draw() % 2 == 0))
            } else {
                send(.write(drawWrite()))
            }
        }
        after(simulation.clientRandom.around(.milliseconds(15)) + .milliseconds(1)) { [unowned self] in step() }
    }

    private func drawWrite() -> Write {
        pieces += 1
        let name = "\(number).\(pieces);"
        let piece = name + String(repeating: "x", count: simulation.swarm.payload)
        var write = Write(piece: piece, body: MessageBody(payload: ArraySlice("\"\(piece)\"".utf8)))
        // A jump of the clock would outlast the key.
        if simulation.swarm.keepsTime, draw() % 2 == 0 { write.key = ArraySlice(name.utf8) }
        guard !targets.isEmpty, draw() % 6 != 0 else { return write }
        let target = simulation.clientRandom.pick(targets)
        var kind: MessageChange.Kind = draw() % 6 == 0 ? .edit : .append
        if draw() % 20 == 0 { (kind, write.piece, write.body.payload) = (.remove, "null", ArraySlice("null".utf8)) }
        write.body.change = MessageChange(kind, of: target.message)
        write.body.change?.editor = .backend
        if kind != .remove, pieces % 7 == 0 {
            write.body.change?.replacesTags = true
            write.body.tags = ArraySlice(#"{"piece":"\#(name)","even":"\#(pieces.isMultiple(of: 2))"}"#.utf8)
        }
        if draw() % 3 == 0 { write.terms = target.terms }
        return write
    }

    private func send(_ next: Request) {
        let command = command()
        pending = (command, next)
        if case .write(let write) = next, !write.key.isEmpty || write.terms.version > 0 { unanswered = write }
        request { broker, session in
            let room = EditModel.room
            let token = RequestToken(session: session, command: command)
            switch next {
            case .read(let since, let isReverse):
                let position = since.map { Position(epoch: 0, offset: $0) }
                broker.hub.foldedHistory(token, room: room, since: position, limit: 5, reverse: isReverse)
            case .write(let write) where write.body.change == nil:
                broker.hub.publish(token, room: room, body: write.body.encoded()[...], idempotencyKey: write.key)
            case .write(let write):
                var change = PublishCommand(room, changing: write.body, write.terms, by: Author(.backend))
                change.idempotencyKey = write.key
                broker.hub.change(token, change)
            }
        }
        after(simulation.swarm.broker.requestTimeout * 3) { [unowned self] in
            guard pending?.command == command else { return }
            pending = nil
            disconnect(isAbrupt: true)
        }
    }

    private func remember(_ message: UInt64, version: UInt64, epoch: UInt64) {
        targets.removeAll { $0.message == message }
        if targets.count == 4 { targets.removeFirst() }
        targets.append((message, ChangeTerms(epoch: epoch, version: version)))
    }

    override func published(_ command: UInt64, _ result: Result<PublishOutcome, RequestError>) {
        guard let asked = pending, asked.command == command, case .write(let write) = asked.request else { return }
        pending = nil
        switch result {
        case .success(.appended(let position)), .success(.duplicate(let position)):
            unanswered = nil
            guard let step = simulation.edits.history(of: position.epoch)[position.offset], step.piece == write.piece,
                step.message == (write.body.change?.message ?? position.offset),
                write.terms.version == 0 || write.terms.version == step.previous
            else { return simulation.fail("editor \(number) was told \(position), where the log has another write") }
            remember(step.message, version: position.offset, epoch: position.epoch)
        case .success, .failure(.refused), .failure(.editsUnsupported): unanswered = nil
        case .failure: break
        }
    }

    /// A page has the first of the messages that the room had at the offset in the answer.
    override func history(_ command: UInt64, _ result: Result<HistoryResult, RequestError>) {
        guard let asked = pending, asked.command == command, case .read(let since, let isReverse) = asked.request else {
            return
        }
        pending = nil
        guard case .success(let page) = result else { return }
        let model = simulation.edits.history(of: page.epoch)
        var versions: [UInt64: UInt64] = [:]
        for version in model.versions(at: page.offset) { versions[model[version]?.message ?? 0] = version }
        for publication in page.publications {
            let body = try? MessageBody(decoding: publication.body)
            let version = body?.change?.version(at: publication.offset) ?? publication.offset
            let text: String? = body?.change?.kind == .remove ? nil : EditModel.text(body?.payload ?? [])
            guard versions[publication.offset] == version, model[version]?.text == text,
                text == nil || model[version]?.tags == body?.tags
            else {
                return simulation.fail("a folded history at \(page.offset) has a wrong message \(publication.offset)")
            }
            remember(publication.offset, version: version, epoch: page.epoch)
        }
        var expected = versions.keys.filter { $0 > model.floor }.sorted()
        if let since { expected.removeAll { isReverse ? $0 >= since : $0 <= since } }
        if isReverse { expected.reverse() }
        let offsets = page.publications.map(\.offset).filter { $0 > model.floor }
        if page.publications.isEmpty ? !expected.isEmpty : !expected.starts(with: offsets) {
            simulation.fail("a folded history at \(page.offset) has \(offsets) instead of \(expected.prefix(5))")
        }
    }
}
