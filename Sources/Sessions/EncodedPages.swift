import ClientProtocol
import Rooms

/// The page of a table that was sent last, in each format that it was needed in. Clients that ask for the same page are
/// answered one after the other, so a crowd shares one encoding.
struct EncodedPages {
    private var last: (page: TablePage, kind: MapRequest.Kind)?
    private var encodings: [ClientFormat: [UInt8]] = [:]

    /// Returns the result of the subscribe command that has asked for the page.
    mutating func result(_ page: TablePage, of kind: MapRequest.Kind, as format: ClientFormat) -> [UInt8] {
        if last?.kind != kind || last?.page != page { encodings = [:] }
        // Comparing with the very same rows next time takes no time.
        last = (page, kind)
        if let known = encodings[format] { return known }
        var result = SubscribeResult()
        (result.epoch, result.offset) = (page.position.epoch, page.position.offset)
        let rows = page.publications.map { EncodedPublication.outgoing($0, isStored: kind == .keys, id: []) }
        result.map = MapResult(kind, .state, state: rows, next: page.next)
        let bytes = ReplyEncoder.encode(result, as: format)
        encodings[format] = bytes
        return bytes
    }
}
