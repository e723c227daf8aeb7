import CommandKit

/// The work of `vencejo import`: copies the keys, and then the users, on a thread of its own.
package enum ImportJob {
    /// Returns whether everything was imported. SIGINT, SIGTERM and SIGHUP tell the import to finish.
    ///
    /// - Parameter source: the URL of a Redis server, or the path of its files.
    package static func run(
        from source: String,
        to endpoints: [RedisEndpoint],
        replaces: Bool,
        includesUsers: Bool,
        idleSeconds: Double?,
        isJSON: Bool
    ) async -> Bool {
        let stop = ImportStop()
        let signals = stop.listen()
        defer { signals.cancel() }
        return await withCheckedContinuation { continuation in
            BackgroundThread.detach {
                let report = ImportReport(json: isJSON)
                do throws(ImportFailure) {
                    var settings = ImportRun.Settings(source: try ImportSource(source), endpoints: endpoints)
                    settings.replaces = replaces
                    settings.idleSeconds = idleSeconds
                    try ImportRun(settings, stop: stop, report: report).run()
                    let hasUsers = includesUsers ? try ImportJob.copyUsers(settings, report) : true
                    continuation.resume(returning: report.isComplete && hasUsers)
                } catch {
                    Output.error("vencejo: \(error.reason)")
                    continuation.resume(returning: false)
                }
            }
        }
    }

    /// Returns false if some users could not be imported.
    private static func copyUsers(_ settings: ImportRun.Settings, _ report: ImportReport) throws(ImportFailure) -> Bool
    {
        guard case .server(let source) = settings.source else { return true }
        let target = try ImportTarget(settings.endpoints).endpoint
        do throws(ImportSocketError) {
            let outcome = try ImportUsers.copy(from: source, to: target)
            report.note("\(outcome.count) users")
            for refusal in outcome.refusals { Output.error("vencejo: not imported: \(refusal)") }
            return outcome.refusals.isEmpty
        } catch {
            throw .target("the users were not imported: \(error.description)")
        }
    }
}
