import JSON
import Primitives
import Tracing
import VencejoClient

/// How `subscribe` and `history` print a message.
enum MessageLine {
    /// A new message is its data alone. What a change does is said in words, which no JSON value begins with.
    static func text(_ message: ReceivedMessage) -> String {
        let data = String(decoding: message.data, as: UTF8.self)
        func row(_ key: String) -> String { PrintableText.of("row \(json: key)") }
        let content =
            switch message.change {
            case nil: data
            case .edit(let target)?: "edits message \(target): \(data)"
            case .append(let target)?: "appends to message \(target): \(data)"
            // An erased message has become its own removal.
            case .remove(message.offset)?: "erased"
            case .remove(let target)?: "removes message \(target)"
            case .setRow(let key)?: "sets \(row(key)): \(data)"
            case .removeRow(let key)?: "removes \(row(key))"
            }
        return message.offset == 0 ? content : "\(message.offset)\t\(content)"
    }

    /// An object whose fields have the names that the HTTP API uses.
    static func json(_ message: ReceivedMessage) -> String {
        var text = #"{"room":\#(json: message.room)"#
        if message.offset > 0 { text += #","offset":\#(message.offset),"epoch":"\#(EpochText.of(message.epoch))""# }
        if !message.id.isEmpty { text += #","id":\#(json: String(decoding: message.id, as: UTF8.self))"# }
        if let change = message.change { text += "," + fields(of: change) }
        if !message.tags.isEmpty { text += #","tags":\#(String(decoding: message.tags, as: UTF8.self))"# }
        return text + #","time":\#(message.time),"data":\#(String(decoding: message.data, as: UTF8.self))}"#
    }

    private static func fields(of change: ReceivedMessage.Change) -> String {
        switch change {
        case .edit(let target): #""change":{"kind":"edit","message":\#(target)}"#
        case .append(let target): #""change":{"kind":"append","message":\#(target)}"#
        case .remove(let target): #""change":{"kind":"remove","message":\#(target)}"#
        case .setRow(let key): #""key":\#(json: key)"#
        case .removeRow(let key): #""key":\#(json: key),"removed":true"#
        }
    }
}
