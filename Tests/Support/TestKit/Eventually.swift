/// Polls until `condition` holds, and returns false after `seconds`. The pauses grow from 20 to 100 ms, because asking
/// a node takes CPU time from it.
package func eventually(within seconds: Double = 120, _ condition: () async throws -> Bool) async throws -> Bool {
    let began = ContinuousClock.now
    while true {
        if try await condition() { return true }
        let waited: Duration = ContinuousClock.now - began
        if waited >= .seconds(seconds) { return false }
        try await Task.sleep(for: min(max(waited / 5, .milliseconds(20)), .milliseconds(100)))
    }
}
