/// Runs jobs serially on a thread that exists only while there are jobs.
package final class WorkerQueue: Sendable {
    package typealias Job = @Sendable () -> Void

    /// Nil while there is no thread.
    private let waiting = Monitor<[Job]?>(nil)
    private let name: String

    package init(name: String) { self.name = name }

    package func add(_ job: @escaping Job) {
        let needsThread = waiting.with { jobs in
            let isIdle = jobs == nil
            if isIdle { jobs = [job] } else { jobs?.append(job) }
            return (isIdle, false)
        }
        guard needsThread else { return }
        WorkerThread.start(name: name) { [self] in
            while let jobs = takeAll() { for job in jobs { job() } }
        }
    }

    /// Returns nil if the queue is empty. The next job then starts a new thread.
    private func takeAll() -> [Job]? {
        waiting.with { jobs in
            let taken = jobs?.isEmpty == false ? jobs : nil
            jobs = taken == nil ? nil : []
            return (taken, false)
        }
    }
}
