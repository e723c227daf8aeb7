/// Polls every 20 ms until `condition` holds. Returns false after `seconds`.
package func eventually(within seconds: Double = 120, _ condition: () async throws -> Bool) async throws -> Bool {
    let end = ContinuousClock.now + .seconds(seconds)
    while true {
        if try await condition() { return true }
        if ContinuousClock.now >= end { return false }
        try await Task.sleep(for: .milliseconds(20))
    }
}
