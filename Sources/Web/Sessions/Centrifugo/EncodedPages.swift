import ClientProtocol
import Rooms

/// Caches the encodings of the most recently sent page. Requests for the same page are answered consecutively, so they
/// all share one encoding per format.
struct EncodedPages {
    private enum Page: Equatable {
        case table(TablePage, MapRequest.Kind)
        case presence(PresencePage)
    }

    private var last: Page?
    private var encodings: [ClientFormat: [UInt8]] = [:]

    /// Returns the result of the subscribe command that has asked for the page.
    mutating func result(_ page: TablePage, of kind: MapRequest.Kind, as format: ClientFormat) -> [UInt8] {
        shared(.table(page, kind), format) {
            var result = SubscribeResult()
            result.epoch = page.position.epoch
            result.offset = page.position.offset
            let rows = page.publications.map { OutgoingPublication($0, isStored: kind == .keys) }
            result.map = MapResult(kind, .state, state: rows, next: page.next)
            return ReplyEncoder.encode(result, as: format)
        }
    }

    /// Returns the result of a presence command.
    mutating func result(_ page: PresencePage, as format: ClientFormat) -> [UInt8] {
        shared(.presence(page), format) {
            ReplyEncoder.encode(page.members.map { ClientInfo($0) }, cursor: page.next, as: format)
        }
    }

    private mutating func shared(_ page: Page, _ format: ClientFormat, encode: () -> [UInt8]) -> [UInt8] {
        if page != last { encodings = [:] }
        // Stored even if equal, because comparing arrays that share storage is O(1).
        last = page
        let bytes = encodings[format] ?? encode()
        encodings[format] = bytes
        return bytes
    }
}
