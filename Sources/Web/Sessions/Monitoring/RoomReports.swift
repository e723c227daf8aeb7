import ClientProtocol
import Rooms

/// The delivery statistics of each room at one edge, since the node started.
///
/// Applications may create any number of short-lived rooms, so only those with recent deliveries are kept.
struct RoomReports {
    private static let generationMax = 32_768

    private var current: [RoomName: DeliveryCounts] = [:]
    private var former: [RoomName: DeliveryCounts] = [:]

    subscript(room: RoomName) -> DeliveryCounts { current[room] ?? former[room] ?? DeliveryCounts() }

    mutating func count(in room: RoomName, _ change: (inout DeliveryCounts) -> Void) {
        if current[room] == nil {
            let counts = former.removeValue(forKey: room) ?? DeliveryCounts()
            if current.count >= RoomReports.generationMax { (former, current) = (current, [:]) }
            current[room] = counts
        }
        change(&current[room, default: DeliveryCounts()])
    }
}
