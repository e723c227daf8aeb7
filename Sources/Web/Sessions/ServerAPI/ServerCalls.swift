import Access
import ClientProtocol
import HTTP
import Hubs
import Primitives
import Rooms

/// Carries out the calls of the server API that one HTTP connection makes, one request at a time.
struct ServerCalls {
    /// Why a call has failed.
    struct Failure: Error {
        var status: HTTPStatus
        var error: ClientError
    }

    typealias Outcome = Result<ServerResult, Failure>

    /// A reply from the broker, or the combined reply of all nodes.
    enum Answer {
        case published(Result<PublishOutcome, RequestError>)
        case history(Result<HistoryResult, RequestError>)
        case presence(Result<PresencePage, PresenceError>)
        case channels(Result<ChannelReply, RequestError>)
        case sessions(Result<SessionReport, ClientError>)
        case unread(Result<ServerResult, ClientError>)
    }

    /// The call in progress.
    private enum Pending {
        case nothing
        /// A publish whose outcome does not depend on its request, which is therefore not kept.
        case message
        /// Any other call of one step.
        indirect case step(ServerCall)
        case run(Run)
    }

    /// A call of several steps. Each of them is one request to the broker.
    private final class Run {
        /// A step that waits for the broker. With this, the answer to a publish need not copy its request.
        struct Wait {
            /// The approximate memory that the step holds while it is in flight.
            let bytes: Int
            let isImmediatePublish: Bool
        }

        let call: ServerCall
        var steps: [ServerCall]
        let identity: Identity
        /// The request of the first step. The others have the following numbers.
        let first: RequestToken
        /// The sizes of the groups that have not started. The steps of one group run concurrently.
        var groups: ArraySlice<Int>
        /// One for each step that has started. Nil until the broker has answered.
        var outcomes: [Outcome?] = []
        /// Likewise. Nil once the step has its outcome.
        var waits: [Wait?] = []
        var unanswered = 0
        /// The payloads of the unanswered steps.
        var unansweredBytes = 0
        /// The number of steps up to the end of the current group.
        var groupEnd = 0

        init(_ call: ServerCall, by identity: Identity, _ first: RequestToken) {
            self.call = call
            steps = call.steps
            self.identity = identity
            self.first = first
            switch call {
            case .batch(let calls, isParallel: false), .pipeline(let calls):
                let areSteps = ServerCall.areSteps(calls)
                groups = calls.indices.map { areSteps ? 1 : calls[$0].stepCount }[...]
            default: groups = [steps.count]
            }
            outcomes.reserveCapacity(steps.count)
            waits.reserveCapacity(steps.count)
        }
    }

    private var sender: StepSender
    /// Numbers are never reused, so a late reply to an earlier request can be recognized.
    private var nextNumber: UInt64 = 1
    private var pending = Pending.nothing

    init(_ edge: ClientEdge) { sender = StepSender(edge) }

    /// Returns the outcome, or nil if it has to wait for the broker.
    mutating func begin(_ call: ServerCall, by identity: Identity, in session: SessionID) -> Outcome? {
        let token = RequestToken(session: session, command: nextNumber)
        guard call.isImmediatePublish else { return begin(other: call, by: identity, token) }
        nextNumber += 1
        do { try sender.send(call, by: identity, token) } catch { return .failure(error) }
        return wait(for: .message)
    }

    /// Not inlined, so that the copies which it needs are not made for a publish.
    @inline(never)
    private mutating func begin(other call: ServerCall, by identity: Identity, _ token: RequestToken) -> Outcome? {
        guard call.isStep else { return begin(Run(call, by: identity, token)) }
        nextNumber += 1
        do { return wait(for: .step(try sender.start(call, by: identity, token))) } catch { return .failure(error) }
    }

    @inline(__always) private mutating func wait(for call: consuming Pending) -> Outcome? {
        pending = call
        sender.edge.noteBrokerCall()
        return nil
    }

    /// Returns the outcome, or nil if more replies are outstanding.
    mutating func take(_ answer: Answer, to number: UInt64) -> Outcome? {
        switch pending {
        case .run(let run): return take(answer, to: number, for: run)
        case .message where number == nextNumber - 1:
            pending = .nothing
            return answer.outcome(of: nil)
        case .step(let step) where number == nextNumber - 1:
            pending = .nothing
            return answer.outcome(of: step)
        case .nothing, .message, .step: return nil
        }
    }

    // MARK: Several steps

    private mutating func begin(_ run: Run) -> Outcome? {
        nextNumber += UInt64(run.steps.count)
        pending = .run(run)
        return advance(run)
    }

    @inline(never) private mutating func take(_ answer: Answer, to number: UInt64, for run: Run) -> Outcome? {
        guard number >= run.first.command else { return nil }
        let row = Int(number - run.first.command)
        guard row < run.waits.count, let wait = run.waits[row].take() else { return nil }
        run.outcomes[row] = wait.isImmediatePublish ? answer.outcome(of: nil) : answer.outcome(of: run.steps[row])
        run.unanswered -= 1
        run.unansweredBytes -= wait.bytes
        return advance(run)
    }

    private mutating func advance(_ run: Run) -> Outcome? {
        // Each room of a broadcast gets a copy of the payload, so a small request can expand to a hundred megabytes.
        let window = sender.edge.broker.isBackedUp ? 16 << 10 : 1 << 20
        while run.unansweredBytes < window {
            let row = run.outcomes.count
            if row == run.groupEnd {
                guard run.unanswered == 0, let count = run.groups.popFirst() else { break }
                run.groupEnd += count
                continue
            }
            let token = RequestToken(session: run.first.session, command: run.first.command + UInt64(row))
            do {
                let wait = try start(row, of: run, token)
                run.waits.append(wait)
                run.outcomes.append(nil)
                run.unanswered += 1
                run.unansweredBytes += wait.bytes
            } catch {
                run.waits.append(nil)
                run.outcomes.append(.failure(error))
            }
        }
        guard run.unanswered == 0 else {
            sender.edge.noteBrokerCall()
            return nil
        }
        pending = .nothing
        var row = 0
        return run.call.outcome {
            guard let outcome = run.outcomes[row].take() else { preconditionFailure("every step has an outcome") }
            row += 1
            return outcome
        }
    }

    private mutating func start(_ row: Int, of run: Run, _ token: RequestToken) throws(Failure) -> Run.Wait {
        let step = run.steps[row]
        let wait = Run.Wait(bytes: 512 + step.messageBytes, isImmediatePublish: step.isImmediatePublish)
        if wait.isImmediatePublish {
            try sender.send(step, by: run.identity, token)
        } else {
            run.steps[row] = try sender.start(step, by: run.identity, token)
        }
        return wait
    }
}

extension ServerCalls.Failure {
    /// Derives the HTTP status from the error code.
    init(_ error: ClientError) {
        self.error = error
        status =
            switch error.code {
            case ClientError.internalError.code: .serviceUnavailable
            case ClientError.tooManyRequests.code: .tooManyRequests
            case ClientError.permissionDenied.code: .forbidden
            default: .badRequest
            }
    }
}
