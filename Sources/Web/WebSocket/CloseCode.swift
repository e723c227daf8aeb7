/// A WebSocket close code: RFC 6455, section 7.4, with IANA's later registrations.
package struct CloseCode: RawRepresentable, Hashable, Sendable, CustomStringConvertible {
    package var rawValue: UInt16

    @inlinable package init(rawValue: UInt16) { self.rawValue = rawValue }
    @inlinable package init(_ rawValue: UInt16) { self.rawValue = rawValue }

    package static let normal = CloseCode(1000)
    package static let goingAway = CloseCode(1001)
    package static let protocolError = CloseCode(1002)
    package static let unsupportedData = CloseCode(1003)
    /// The peer sent no code. Only for counters, never sent.
    package static let noStatus = CloseCode(1005)
    /// The connection broke. Only for counters, never sent.
    package static let abnormal = CloseCode(1006)
    package static let invalidPayload = CloseCode(1007)
    package static let policyViolation = CloseCode(1008)
    package static let messageTooBig = CloseCode(1009)
    package static let internalError = CloseCode(1011)
    package static let serviceRestart = CloseCode(1012)
    package static let tryAgainLater = CloseCode(1013)

    /// The codes used by Vencejo, or by clients that have no codes of their own.
    package static let common: [CloseCode] = [
        normal, goingAway, protocolError, unsupportedData, noStatus, abnormal, invalidPayload, policyViolation,
        messageTooBig, internalError, serviceRestart, tryAgainLater,
    ]

    /// Returns true for codes that are allowed in a close frame: 1000-1003, 1007-1014, and 3000-4999 for libraries and
    /// applications. 1004-1006 and 1015 are reserved, and the others are unassigned.
    package var isAllowedOnWire: Bool {
        switch rawValue {
        case 1000...1003, 1007...1014, 3000...4999: true
        default: false
        }
    }

    package var description: String { String(rawValue) }
}
