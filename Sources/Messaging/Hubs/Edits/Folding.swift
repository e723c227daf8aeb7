import Primitives
import Rooms

/// Whether a subscription can take the room's publications as they are.
///
/// A folded subscription reads messages in the order of their versions. Until it has reached the end of the room, it
/// lacks those that have changed after its position, so the changes themselves would be of no use to it.
enum Folding {
    /// The subscription is not folded.
    case off
    /// It has to read folded messages next. This is so at its start and after each pause.
    case pending
    /// It has every message as it was at its position.
    case done

    /// - Parameters:
    ///   - next: the subscription's next offset after a folded read.
    ///   - head: that of the reply. A room's last publication is the version of a message.
    init(next: UInt64, head: RoomHead) { self = next == head.next ? .done : .pending }
}

extension RoomRequest.Fetch {
    /// A deposed owner could take a position in the middle of the folded messages for their end.
    mutating func foldForSubscription() { (foldOrder, linearizable) = (.versions, true) }
}
