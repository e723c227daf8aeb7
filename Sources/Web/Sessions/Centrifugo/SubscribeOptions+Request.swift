import Access
import ClientProtocol
import Hubs
import Rooms

extension SubscribeOptions {
    /// Takes the start position from a subscribe request.
    init(_ request: borrowing SubscribeRequest) {
        self.init()
        guard request.recover || request.map.kind == .keys else { return }
        switch request.position.epoch {
        case .epoch(let epoch): recover = Position(epoch: epoch, offset: request.position.offset)
        case .foreign: recover = Position(epoch: .max, offset: request.position.offset)
        case .none:
            if request.position.offset == 0 {
                fromBeginning = true
            } else {
                recover = Position(epoch: 0, offset: request.position.offset)
            }
        }
    }

    /// Consumers get every message, whatever the mode.
    mutating func apply(_ mode: RecoveryMode, recoversCache: Bool) {
        let recovers = mode == .automaticCache || recoversCache || recover != nil || fromBeginning
        if mode != .stream, ackWindow == nil, recovers { latestOnly = true }
    }
}
