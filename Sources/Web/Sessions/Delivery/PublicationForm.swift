import ClientProtocol

/// The encoding in which a connection gets publications. Each publication is encoded once per form.
struct PublicationForm: Equatable {
    /// Below 8, as `Delivery` demands.
    let rawValue: UInt8

    static let json = PublicationForm(rawValue: 0)
    static let protobuf = PublicationForm(rawValue: 1)
    /// For `/ws`.
    static let plain = PublicationForm(rawValue: 2)
    private static let deflated: UInt8 = 4

    /// The format of all other messages to the client. The plain protocol uses JSON, too.
    var format: ClientFormat { inflated == .protobuf ? .protobuf : .json }

    /// The same form with compressed frames.
    var deflated: PublicationForm { PublicationForm(rawValue: rawValue | PublicationForm.deflated) }
    var isDeflated: Bool { rawValue & PublicationForm.deflated != 0 }
    var inflated: PublicationForm { PublicationForm(rawValue: rawValue & ~PublicationForm.deflated) }
}
