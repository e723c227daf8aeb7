/// Why a peer's frame was refused. Every error closes the connection with `closeCode`.
package enum WebSocketError: Error, Equatable {
    /// RSV1-3 are set, but no extension was negotiated for them.
    case reservedBits(UInt8)
    /// A compressed message cannot be decompressed.
    case invalidCompression
    case reservedOpcode(UInt8)
    /// A client's frame without a mask (RFC 6455, 5.1).
    case maskRequired
    /// A server's frame with a mask (RFC 6455, 5.1).
    case maskForbidden
    case fragmentedControlFrame
    /// A control frame whose length field is above 125.
    case controlFrameTooLong
    /// The most significant bit of a 64-bit length is set.
    case lengthOutOfRange
    /// A continuation frame without an unfinished message.
    case unexpectedContinuation
    /// A new message before the last one is finished.
    case continuationExpected
    /// A frame or a reassembled message exceeds the limit. This is detected in the header, before the payload is read.
    case messageTooBig(length: UInt64, limit: Int)
    /// A text message that is not UTF-8.
    case invalidText
    /// A close payload of exactly one byte.
    case truncatedCloseCode
    case invalidCloseCode(UInt16)
    /// A close reason that is not UTF-8.
    case invalidCloseReason

    /// The code of the close frame that reports this error: 1002, 1007 or 1009.
    package var closeCode: CloseCode {
        switch self {
        case .messageTooBig: .messageTooBig
        case .invalidText, .invalidCloseReason, .invalidCompression: .invalidPayload
        default: .protocolError
        }
    }

    /// A short reason for the close frame and the log. It never contains data from the peer.
    package var reason: String {
        switch self {
        case .reservedBits: "reserved bits set"
        case .invalidCompression: "message does not inflate"
        case .reservedOpcode: "reserved opcode"
        case .maskRequired: "client frame without mask"
        case .maskForbidden: "server frame with mask"
        case .fragmentedControlFrame: "fragmented control frame"
        case .controlFrameTooLong: "control frame too long"
        case .lengthOutOfRange: "frame length out of range"
        case .unexpectedContinuation: "unexpected continuation frame"
        case .continuationExpected: "continuation frame expected"
        case .messageTooBig(_, let limit): "message too large, the limit is \(limit) bytes"
        case .invalidText: "text is not UTF-8"
        case .truncatedCloseCode: "truncated close code"
        case .invalidCloseCode: "invalid close code"
        case .invalidCloseReason: "close reason is not UTF-8"
        }
    }
}
