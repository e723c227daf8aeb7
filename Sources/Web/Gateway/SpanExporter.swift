import EventLoops
import HTTP
import HTTPClient
import Locks
import NIOCore
import Primitives
import Sessions
import Tracing

/// Sends a node's spans to a collector over OTLP/HTTP, one batch at a time, and drops what exceeds its bounds.
///
/// The queue has a lock. The other variables are confined to the loop of one shard.
package final class SpanExporter: SpanSink, @unchecked Sendable {
    package struct Settings: Sendable {
        package var headers: [(name: String, value: String)] = []
        package var resource: [String: String] = [:]
        package var timeout = Interval.zero
        /// How long a batch that is not full waits.
        package var delay = Interval.zero
        /// Includes the batch that is being sent.
        package var queueSize = 0
        package var batchSize = 0
        package var spansPerSecond = 0

        package init() {}
    }

    /// Numbers of spans.
    package struct Counts: Sendable {
        package var exported = 0
        package var overRate = 0
        package var overQueue = 0
        package var failed = 0
    }

    private struct Queue: Sendable {
        var spans: [Span] = []
        var counts = Counts()
        var rateFullAt: UInt64 = 0
    }

    private static let attemptsMax: UInt64 = 4
    private static let flushTime = Interval.seconds(2)
    private static let warningPause = Interval.seconds(60)

    private let settings: Settings
    private let rate: RateLimit
    private let client: HTTPClient
    private let warn: @Sendable (String) -> Void
    private let queue = Lock(Queue())
    private var isSending = false
    private var isFlushing = false
    /// The failed attempts of the first batch.
    private var failures: UInt64 = 0
    private var due = Instant.zero
    private var nextWarning = Instant.zero

    /// May be called on any thread.
    package init(
        _ url: HTTPURL,
        _ settings: Settings,
        options: HTTPClient.Options,
        on shard: Shard,
        warn: @escaping @Sendable (String) -> Void
    ) throws(HTTPClient.Failure) {
        client = try HTTPClient(url, options, for: .deliveries, on: shard)
        rate = RateLimit(perSecond: settings.spansPerSecond, burst: settings.spansPerSecond)
        self.settings = settings
        self.warn = warn
        shard.loop.execute { [self] in
            due = MonotonicClock.now() + settings.delay
            shard.atEveryTick { [weak self = self] now, _ in self?.sendIfDue(at: now) }
        }
    }

    package var counts: Counts { queue.withLock { $0.counts } }

    package func add(_ span: Span) {
        let now = MonotonicClock.now()
        queue.withLock { queue in
            if !rate.take(&queue.rateFullAt, now: now) {
                queue.counts.overRate += 1
            } else if queue.spans.count >= settings.queueSize {
                queue.counts.overQueue += 1
            } else {
                queue.spans.append(span)
            }
        }
    }

    /// Gives each remaining batch one more attempt, for a short time.
    package func flush() async {
        let deadline = MonotonicClock.now() + SpanExporter.flushTime
        client.shard.loop.execute { [self] in
            isFlushing = true
            sendIfDue(at: MonotonicClock.now())
        }
        while !queue.withLock({ $0.spans.isEmpty }), MonotonicClock.now() < deadline {
            guard (try? await Task.sleep(for: .milliseconds(10))) != nil else { return }
        }
    }

    private func sendIfDue(at now: Instant) {
        guard !isSending else { return }
        let (size, isDue, sendsFull) = (settings.batchSize, isFlushing || now >= due, failures == 0)
        let batch: [Span] = queue.withLock {
            isDue || sendsFull && $0.spans.count >= size ? Array($0.spans.prefix(size)) : []
        }
        if isDue || !batch.isEmpty { due = now + settings.delay }
        guard !batch.isEmpty else { return }
        isSending = true
        client.send(
            "POST",
            headers: settings.headers + [(name: "Content-Type", value: "application/x-protobuf")],
            body: Span.request(batch, resource: settings.resource),
            timeout: settings.timeout
        ) { [self, count = batch.count] result in
            let now = MonotonicClock.now()
            isSending = false
            settle(count, result, at: now)
            sendIfDue(at: now)
        }
    }

    private func settle(_ count: Int, _ result: Result<HTTPClient.Response, HTTPClient.Failure>, at now: Instant) {
        var (problem, mayRetry, pause) = (String?.none, true, UInt64(1) << failures)
        var lost = count
        switch result {
        case .success(let response) where (200..<300).contains(response.status):
            lost = min(count, SpanExporter.rejectedSpans(in: response.body))
            mayRetry = false
            if lost > 0 { problem = "the collector has rejected \(lost) of \(count) spans" }
        case .success(let response):
            problem = "the collector has answered \(response.status)"
            mayRetry = [429, 502, 503, 504].contains(response.status)
            if let asked = response.header("retry-after").flatMap({ UInt64($0) }) { pause = min(max(1, asked), 60) }
        case .failure(let failure): problem = failure.description
        }
        if let problem, now >= nextWarning {
            nextWarning = now + SpanExporter.warningPause
            warn(problem)
        }
        if mayRetry, !isFlushing, failures + 1 < SpanExporter.attemptsMax {
            failures = failures + 1
            due = now + .seconds(pause)
            return
        }
        failures = 0
        queue.withLock { queue in
            queue.spans.removeFirst(count)
            queue.counts.exported += count - lost
            queue.counts.failed += lost
        }
    }

    /// Reads `partial_success.rejected_spans` of an `ExportTraceServiceResponse`. Both are their message's first field.
    private static func rejectedSpans(in response: [UInt8]) -> Int {
        response.withUnsafeBytes { (raw: UnsafeRawBufferPointer) -> Int in
            var reader = ByteReader(raw)
            guard (try? reader.readByte()) == 0x0A, (try? reader.readVarint()) != nil, (try? reader.readByte()) == 0x08
            else { return 0 }
            return Int(clamping: (try? reader.readVarint()) ?? 0)
        }
    }
}
