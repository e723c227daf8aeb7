import ClientProtocol
import HTTP
import Hubs
import JSON
import Primitives
import Rooms

/// The part of a stream that a response covers.
struct StreamRange {
    /// The offset before the first message.
    let start: UInt64
    /// Where the next read starts.
    var next: Position
    /// The offset of the stream's last message.
    let tail: UInt64
    let isClosed: Bool
    /// See `HistoryResult.erasures`. It also holds for the pages that are read later.
    let erasures: UInt64

    var isUpToDate: Bool { next.offset == tail }
    /// Nothing will ever follow.
    var isFinal: Bool { isUpToDate && isClosed }
    /// Changes with an erasure. Also changes with the flags, because a cache keeps the headers that a 304 omits.
    var entityTag: String {
        var tag: [UInt8] = []
        tag.reserveCapacity(80)
        tag.write(UInt8(ascii: "\""))
        PositionText.append(next, to: &tag)
        tag.write(UInt8(ascii: ":"))
        JSONWriter.append(number: start, to: &tag)
        tag.writeLiteral(isFinal ? ":c" : isUpToDate ? ":u" : "")
        if erasures > 0 { tag += ":e\(erasures)".utf8 }
        tag.write(UInt8(ascii: "\""))
        return String(decoding: tag, as: UTF8.self)
    }
}

/// The result of one read of a stream. It is encoded once for all readers that have asked for it.
final class StreamPage {
    private static let bytesMax = 1 << 20
    private static let catchUpBytes: UInt64 = 64 << 20

    let status: StreamStatus
    let range: StreamRange
    /// A JSON array of the messages, or in other streams their bytes. Text in UTF-8 has whole characters.
    let body: [UInt8]
    /// What `body` was made from, for traces.
    let publications: ArraySlice<Publication>
    /// The stream or some of these messages expire, so caches should not keep the page.
    let isPerishable: Bool
    /// In a text stream, the boundary at which the next page starts.
    let nextBoundary: TextBoundary
    private let boundary: TextBoundary
    private let charset: StreamCharset?
    /// Where each message ends in `body`.
    private let ends: [(offset: UInt64, index: Int)]

    /// - Parameters:
    ///   - boundary: the text before `offset`.
    ///   - isStrict: a room that was never used is not a stream.
    init(
        _ history: HistoryResult,
        from offset: StreamOffset,
        after boundary: TextBoundary = TextBoundary(),
        isStrict: Bool,
        at time: Timestamp
    ) throws(StreamFailure) {
        let status = history.stream ?? StreamStatus()
        if status.isDeleted || isStrict && history.stream == nil && history.offset == 0 { throw .notFound }
        let tail = status.end ?? history.offset
        let start = try StreamPage.start(of: history, from: offset, tail: tail)
        let isJSON = status.options.isJSON
        let charset = StreamCharset(status.options)
        var body: [UInt8] = isJSON ? [UInt8(ascii: "[")] : charset == .utf8 ? boundary.unfinished : []
        body.reserveCapacity(min(StreamPage.bytesMax, history.publications.reduce(2) { $0 + $1.body.count }))
        var nextBoundary = boundary
        // Retention may have removed the beginning of the first character.
        let isCut = charset == .utf8 && start > 0 && boundary.lastByte == nil
        var ends: [(offset: UInt64, index: Int)] = []
        ends.reserveCapacity(history.publications.count)
        var (last, isPerishable) = (start, status.options.lifetime != .unlimited)
        for publication in history.publications {
            guard publication.offset <= tail, body.count < StreamPage.bytesMax else { break }
            last = publication.offset
            guard !publication.isWithheld(at: time), var message = try? MessageBody(decoding: publication.body) else {
                continue
            }
            if let notice = message.notice(at: publication.offset) {
                // Text and bytes have no place for it.
                guard isJSON else { continue }
                message.payload = notice
                message.isJSON = true
            }
            if isJSON {
                if !ends.isEmpty { body.append(UInt8(ascii: ",")) }
                JSONWriter.append(
                    value: message.isJSON ? message.payload : PayloadForm.asJSON(message.payload),
                    to: &body
                )
            } else {
                body +=
                    isCut && body.isEmpty
                    ? message.payload.drop(while: TextBoundary.continuesCharacter) : message.payload
                if charset != nil { nextBoundary.pass(message.payload) }
            }
            if message.timeToLive > 0 { isPerishable = true }
            let withheld = charset == .utf8 && publication.offset != status.end ? nextBoundary.unfinished.count : 0
            ends.append((publication.offset, body.count - withheld))
        }
        if isJSON { body.append(UInt8(ascii: "]")) } else { body.removeLast(body.count - (ends.last?.index ?? 0)) }
        self.charset = charset
        self.boundary = boundary
        self.nextBoundary = nextBoundary
        self.status = status
        self.body = body
        self.ends = ends
        self.isPerishable = isPerishable
        publications = history.publications.prefix { [last] in $0.offset <= last }
        // Only the epoch can tell the reader of an unused room that she has missed a plain channel's messages.
        let needsEpoch = tail > 0 || history.mayBePlainChannel && history.stream == nil
        let next = needsEpoch ? Position(epoch: history.epoch, offset: last) : StreamOffset.start
        range = StreamRange(
            start: start,
            next: next,
            tail: tail,
            isClosed: status.end != nil,
            erasures: history.erasures
        )
    }

    private static func start(of history: HistoryResult, from offset: StreamOffset, tail: UInt64) throws(StreamFailure)
        -> UInt64
    {
        let removed = min(tail, max(1, history.publications.first?.offset ?? history.first) - 1)
        switch offset {
        case .beginning: return removed
        case .now: return tail
        case .after(let epoch, let offset):
            let isAtStart = offset == 0 && (epoch == 0 || !history.mayBePlainChannel)
            guard isAtStart || epoch == history.epoch || history.continuesFormerEpoch else {
                throw StreamFailure(RequestError.badPosition)
            }
            guard offset <= tail else { throw StreamFailure(.badRequest, "the offset is past the end of the stream") }
            guard offset >= removed else {
                throw StreamFailure(.gone, "the next messages are no longer retained: read again from offset -1")
            }
            return offset
        }
    }

    var count: Int { ends.count }

    /// The stream was closed inside a character, whose first bytes were withheld when their message was read.
    private var endsInCharacter: Bool { count == 0 && range.isFinal && !boundary.unfinished.isEmpty }

    /// What a live reader gets instead of messages. Other reads at the end stay empty, so that their clients stop.
    var remainder: [UInt8]? { charset == .utf8 && endsInCharacter ? boundary.unfinished : nil }

    /// This page and the following ones: all of them, unless this page suggests that they exceed `catchUpBytes`.
    var catchUpRange: StreamRange {
        let messages = StreamPage.catchUpBytes * UInt64(count + 1) / UInt64(body.count + 1)
        var whole = range
        whole.next.offset = min(range.tail, range.next.offset + messages)
        return whole
    }

    /// Returns the messages up to an offset, without the brackets of a JSON array.
    func messages(through offset: UInt64) -> (bytes: ArraySlice<UInt8>, count: Int) {
        guard let last = ends.lastIndex(where: { $0.offset <= offset }) else { return ([], 0) }
        return (body[(status.options.isJSON ? 1 : 0)..<ends[last].index], last + 1)
    }

    // MARK: Server-sent events

    var needsBase64: Bool { !status.options.isJSON && charset == nil }

    /// Appends the page's messages, if it has any, and the control event.
    func appendEvents(cursor: UInt64, to out: inout [UInt8]) {
        if count > 0 || endsInCharacter && charset != .latin1 { out += dataEvent }
        out += "event: control\ndata:{\"streamNextOffset\":\"\(nextText)\"".utf8
        out += (range.isFinal ? #","streamClosed":true"# : #","streamCursor":"\#(cursor)""#).utf8
        if range.isUpToDate { out += #","upToDate":true"#.utf8 }
        out += "}\nid: \(nextText)\n".utf8
        if range.isFinal { EventEncoder.appendStayAway(to: &out) }
        out.append(UInt8(ascii: "\n"))
    }

    private lazy var nextText = StreamOffset.text(range.next)

    /// The body as UTF-8.
    private var eventText: [UInt8] {
        guard let charset else { return needsBase64 ? Base64.standard.encode(body) : body }
        switch charset {
        case .utf8: return remainder ?? body
        case .latin1: return body.flatMap { (byte: UInt8) -> [UInt8] in Array(Unicode.Scalar(byte).utf8) }
        case .unknown:
            let text: [UInt8] = boundary.unfinished + body
            return range.isFinal ? text : Array(text.dropLast(nextBoundary.unfinished.count))
        }
    }

    private lazy var dataEvent: [UInt8] = {
        let (lineFeed, carriageReturn, space) = (UInt8(ascii: "\n"), UInt8(ascii: "\r"), UInt8(ascii: " "))
        var out = Array("event: data\ndata:".utf8)
        var previous = boundary.lastByte == carriageReturn ? carriageReturn : lineFeed
        for byte in eventText {
            switch (previous, byte) {
            case (carriageReturn, lineFeed): break
            case (_, lineFeed), (_, carriageReturn): out += "\ndata:".utf8
            // Clients remove one space after the colon.
            case (lineFeed, space), (carriageReturn, space): out += [space, space]
            default: out.append(byte)
            }
            previous = byte
        }
        return out + "\nid: \(nextText)\n\n".utf8
    }()
}
