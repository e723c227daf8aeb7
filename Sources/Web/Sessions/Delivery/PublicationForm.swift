import ClientProtocol
import Primitives
import Rooms
import WebSocket

/// A protocol's encoding in a transport's framing. Each publication is encoded once per form.
final class PublicationForm {
    /// Identifies the form within its shard.
    let number: UInt16
    let encoding: any PushEncoding
    let format: ClientFormat
    let framing: Framing
    /// Set if this form's frames are the compressed frames of another one.
    let compression: (source: PublicationForm, deflater: TimedDeflater)?

    fileprivate init(
        number: UInt16,
        _ encoding: any PushEncoding,
        _ framing: Framing,
        _ compression: (source: PublicationForm, deflater: TimedDeflater)?
    ) {
        self.number = number
        self.encoding = encoding
        format = encoding.format
        self.framing = framing
        self.compression = compression
    }

    /// Returns the message that `body` appends as it goes over the wire, uncompressed.
    func frame(expecting size: Int = 120, _ body: (inout ByteWriter) -> Void) -> [UInt8] {
        framing.frame(format, expecting: size, body)
    }

    @inline(never)
    func frame(_ message: borrowing RoomPublication) -> [UInt8] {
        frame(expecting: message.publication.body.count + message.room.count + 128) {
            encoding.append(message, to: &$0)
        }
    }

    func frame(_ loss: MessageLoss) -> [UInt8] { frame { encoding.append(loss, to: &$0) } }
}

/// The forms that the sessions of a shard have used. They are kept forever, so an encoding may depend on the
/// configuration, but not on values that clients choose freely.
final class PublicationForms {
    private struct Key: Hashable {
        let encoding: AnyHashable
        let framing: Framing
    }

    private let memoryLevel: Int
    private var byNumber: ContiguousArray<PublicationForm> = []
    private var byKey: [Key: PublicationForm] = [:]
    /// One for each window size in use. All connections share them, since no message refers to an earlier one.
    private(set) var deflaters: [TimedDeflater] = []
    private let clock: () -> Instant

    init(memoryLevel: Int, clock: @escaping () -> Instant) {
        self.memoryLevel = memoryLevel
        self.clock = clock
    }

    subscript(number: UInt16) -> PublicationForm { byNumber[Int(number)] }

    func form<Encoding: PushEncoding>(_ encoding: Encoding, _ framing: Framing) -> PublicationForm {
        // Most clients use one of the first forms, which are found faster than an `AnyHashable` is made.
        let common = byNumber.prefix(4).first { $0.framing == framing && $0.encoding as? Encoding == encoding }
        if let common { return common }
        let key = Key(encoding: encoding, framing: framing)
        if let known = byKey[key] { return known }
        var compression: (source: PublicationForm, deflater: TimedDeflater)?
        if case .webSocket(let windowBits?) = framing {
            compression = (form(encoding, .webSocket(windowBits: nil)), deflater(windowBits: windowBits))
        }
        let new = PublicationForm(number: UInt16(byNumber.count), encoding, framing, compression)
        byNumber.append(new)
        byKey[key] = new
        return new
    }

    private func deflater(windowBits: Int) -> TimedDeflater {
        if let known = deflaters.first(where: { $0.codec.windowBits == windowBits }) { return known }
        let new = TimedDeflater(MessageDeflater(windowBits: windowBits, memoryLevel: memoryLevel), clock: clock)
        deflaters.append(new)
        return new
    }
}
