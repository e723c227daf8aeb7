import Rooms

/// The last bytes of a text stream before an offset.
///
/// An append may end inside a character, but clients decode each event or response on its own. Such a character
/// therefore belongs to the message that completes it. This follows from the stored messages alone, so an offset means
/// the same at every node.
struct TextBoundary {
    /// An unfinished character has at most this many bytes, which may come from as many messages.
    static let reach = 3

    private var last: [UInt8] = []

    init() {}

    /// - Parameter messages: those before the offset, newest first.
    init(after messages: [Publication]) {
        for message in messages.reversed() {
            if let body = try? MessageBody(decoding: message.body), body.change == nil { pass(body.payload) }
        }
    }

    static func continuesCharacter(_ byte: UInt8) -> Bool { byte & 0xC0 == 0x80 }

    /// Nil if nothing precedes the offset, or if that is no longer retained.
    var lastByte: UInt8? { last.last }

    /// The first bytes of a character in UTF-8 that continues after the offset.
    var unfinished: [UInt8] {
        guard let lead = last.lastIndex(where: { !TextBoundary.continuesCharacter($0) }) else { return [] }
        let length = (~last[lead]).leadingZeroBitCount
        return length <= 4 && last.count - lead < length ? Array(last[lead...]) : []
    }

    mutating func pass(_ payload: ArraySlice<UInt8>) {
        last += payload.suffix(TextBoundary.reach)
        last.removeFirst(max(0, last.count - TextBoundary.reach))
    }
}
