import Gateway
import Logging
import RESPServer

/// Limits the file descriptors that clients may use, so that files, links and the admin port always have some left.
struct DescriptorWatch {
    let ceiling: Int32
    /// Half of the reserve is used to tell clients why they are refused.
    let last: Int32
    private let logger: Logger
    private var wasShort = false

    init(limit: UInt64, logger: Logger) {
        let kept = min(256, limit / 8)
        ceiling = Int32(clamping: limit - kept)
        last = Int32(clamping: limit - kept / 2)
        self.logger = logger
    }

    /// Logs a warning when clients begin to be refused for lack of descriptors.
    mutating func check(_ gateway: GatewayShard, _ resp: RESPShard? = nil) {
        let isShort = gateway.isShortOfDescriptors || resp?.isShortOfDescriptors == true
        defer { wasShort = isShort }
        guard isShort, !wasShort else { return }
        logger.warning(
            "new connections are refused: few descriptors are left",
            metadata: ["kept.free.above": "\(ceiling)", "advice": "raise ulimit -n"]
        )
    }
}
