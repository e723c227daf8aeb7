import Gateway
import Glibc
import Logging
import RESPGateway
import RESPServer

/// Limits the file descriptors that clients may use, so that files, links and the admin port always have some left.
package struct DescriptorReserve {
    package let ceiling: Int32
    /// Half of the reserve is used to tell clients why they are refused.
    package let last: Int32
    private let logger: Logger
    private var wasShort = false

    package init(limit: UInt64, logger: Logger) {
        let kept = Self.reserve(of: limit)
        ceiling = Int32(clamping: limit - kept)
        last = Int32(clamping: limit - kept / 2)
        self.logger = logger
    }

    /// The files that a flush of the log may hold open: half of the descriptors that clients never get.
    package static func flushFiles(limit: UInt64) -> Int { max(1, Int(reserve(of: limit) / 4)) }

    /// Whether a client that connects now would be refused. Its socket would get the lowest free number, as does the
    /// descriptor that this opens.
    package static func isExhausted(limit: UInt64) -> Bool {
        let descriptor = open("/dev/null", O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { return errno == EMFILE || errno == ENFILE }
        close(descriptor)
        return UInt64(descriptor) >= limit - reserve(of: limit)
    }

    private static func reserve(of limit: UInt64) -> UInt64 { min(256, limit / 8) }

    /// Logs a warning when clients begin to be refused for lack of descriptors.
    package mutating func check(_ gateway: GatewayShard, _ resp: RESPShard? = nil) {
        let isShort = gateway.isShortOfDescriptors || resp?.isShortOfDescriptors == true
        defer { wasShort = isShort }
        guard isShort, !wasShort else { return }
        logger.warning(
            "new connections are refused: few descriptors are left",
            metadata: ["kept.free.above": "\(ceiling)", "advice": "raise ulimit -n"]
        )
    }
}
