/// What a link between two nodes needs to know about a message. It carries the bytes without looking into them.
package protocol LinkMessage {
    /// Appends the message as a complete `PeerFrame`.
    func encode(into writer: inout ByteWriter)
    func lane() -> PeerLane
    /// While a message of a group is in the bulk lane, later ones of that group wait behind it.
    var appendGroup: GroupID? { get }
}

/// The two queues of a link. Messages in the same queue stay in order.
@usableFromInline package enum PeerLane: Sendable {
    /// Messages that someone is waiting for, or whose order matters.
    case live
    /// Bulk data, which live messages may overtake. It may be dropped, and the receiver then asks for it again.
    case bulk
}
