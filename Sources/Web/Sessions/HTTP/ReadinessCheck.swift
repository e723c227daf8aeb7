import HTTP
import Primitives

/// Answers `OPTIONS /?ready`: the node's readiness, for load balancers that only reach the gateway's port.
package final class ReadinessCheck {
    /// Asks the node whether it is ready, and calls back later, on the edge's thread.
    package typealias Judge = (_ done: @escaping (Bool) -> Void) -> Void

    /// nginx asks before every request, and a verdict involves all shards.
    private static let verdictLifetime = Interval.milliseconds(500)
    /// Only a stalled shard lets so many gather.
    private static let waitingMax = 1 << 14

    /// Nil while the node starts.
    package var judge: Judge?
    private var isReady = false
    private var validUntil = Instant.zero
    private var waiting: [HTTPRequest] = []

    static func isAsked(by head: HTTPRequestHead) -> Bool {
        head.isPath("/") && head.rawQuery?.elementsEqual("ready".utf8) == true
    }

    func answer(_ request: HTTPRequest) {
        let edge = request.edge
        guard edge.now >= validUntil else { return respond(to: request) }
        guard let judge, waiting.count < ReadinessCheck.waitingMax else { return request.respond(.serviceUnavailable) }
        waiting.append(request)
        guard waiting.count == 1 else { return }
        judge { [self] verdict in
            edge.readClocks()
            isReady = verdict
            validUntil = edge.now + ReadinessCheck.verdictLifetime
            let requests = waiting
            waiting = []
            for request in requests { respond(to: request) }
            edge.finishInput()
        }
    }

    private func respond(to request: HTTPRequest) {
        request.respond(isReady && request.edge.admission.phase == .serving ? .noContent : .serviceUnavailable)
    }
}
