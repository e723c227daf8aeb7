import Glibc
import Primitives

/// Notices within a few dozen packets that the path to a peer loses more than a twentieth of them. TCP hides such loss,
/// but only by pausing again and again.
///
/// It keeps a score that each lost segment raises and each sent one lowers (Page's cumulative sum test).
struct LossMeter {
    /// The counters of a connection. They wrap around.
    struct Sample {
        var sent: UInt32 = 0
        /// Retransmissions, except those that the receiver has reported as duplicates.
        var lost: UInt32 = 0
        var acknowledgedBytes: UInt32 = 0
        /// Smoothed. Not a counter.
        var roundTripMicroseconds: UInt32 = 0
    }

    static let interval = Interval.milliseconds(20)
    /// How long a path counts as lossy after it was last found so.
    private static let memory = Interval.seconds(15)
    private static let weight = 20
    private static let threshold = 100
    /// An interruption loses a whole window at once, and is not what this looks for.
    private static let lossesPerSample = 2

    private var last = Sample()
    private var score = 0
    private var lossyUntil = Instant.zero
    private var nextRenewal = Instant.zero

    func isLossy(at now: Instant) -> Bool { now < lossyUntil }
    var roundTrip: Interval { .microseconds(UInt64(last.roundTripMicroseconds)) }

    /// Whether to replace a connection that has come through the loss, which BBR takes for a rate limit that it may
    /// keep to for minutes. Transfers then start over, so loss that comes and goes must not cause this each time.
    mutating func startRenewal(ofConnectionFrom start: Instant, at now: Instant) -> Bool {
        guard now - start > LossMeter.memory, now >= nextRenewal else { return false }
        nextRenewal = now + .seconds(600)
        return true
    }

    mutating func beginConnection() { last = Sample() }

    mutating func note(_ sample: Sample, at now: Instant) {
        guard sample.acknowledgedBytes != last.acknowledgedBytes else { return }
        var (lost, sent) = (Int(Int32(bitPattern: sample.lost &- last.lost)), Int(sample.sent &- last.sent))
        if lost > LossMeter.lossesPerSample {
            (lost, sent) = (LossMeter.lossesPerSample, sent * LossMeter.lossesPerSample / lost)
        }
        score = min(max(score + lost * LossMeter.weight - sent, 0), LossMeter.threshold)
        last = sample
        if lost > 0, score == LossMeter.threshold { lossyUntil = now + LossMeter.memory }
    }
}

extension LossMeter.Sample {
    /// Reads `struct tcp_info` of linux/tcp.h, of which Glibc declares only the beginning. Returns nil if needless
    /// retransmissions cannot be told from lost segments: before Linux 4.19, and without selective acknowledgements.
    init?(socket: Int32) {
        var words = [UInt32](repeating: 0, count: 55)
        var size = socklen_t(words.count * 4)
        guard getsockopt(socket, Int32(IPPROTO_TCP), TCP_INFO, &words, &size) == 0, size == words.count * 4 else {
            return nil
        }
        let options = Int32(words[1] >> 8 & 0xff)
        guard options & TCPI_OPT_SACK != 0 else { return nil }
        let (totalRetransmitted, bytesAcknowledged, dataSegmentsOut, duplicates, roundTrip) = (25, 30, 39, 54, 17)
        self.init(
            sent: words[dataSegmentsOut],
            lost: words[totalRetransmitted] &- words[duplicates],
            acknowledgedBytes: words[bytesAcknowledged],
            roundTripMicroseconds: words[roundTrip]
        )
    }
}
