import Glibc

// What FoundationEssentials lacks. All of Foundation would add 34 MB of Unicode data to the program.

/// Formats a number as `printf` does, with a pattern such as `%.3g`.
func format(_ value: Double, as pattern: String) -> String {
    // The largest number has 309 digits.
    var text = [UInt8](repeating: 0, count: 400)
    let count = text.count
    _ = withVaList([value]) { vsnprintf(&text, count, pattern, $0) }
    return String(decoding: text.prefix { $0 != 0 }, as: UTF8.self)
}

/// Returns false if not all bytes could be written.
@discardableResult
func writeAll(_ bytes: some Sequence<UInt8>, to descriptor: Int32) -> Bool {
    var rest = Array(bytes)[...]
    while !rest.isEmpty {
        let count = rest.withUnsafeBytes { write(descriptor, $0.baseAddress, $0.count) }
        guard count >= 0 || errno == EINTR else { return false }
        rest = rest.dropFirst(max(0, count))
    }
    return true
}

/// Runs `body` on a new thread, which nobody waits for.
func startThread(_ body: @escaping @Sendable () -> Void) {
    final class Job {
        let run: @Sendable () -> Void
        init(_ run: @escaping @Sendable () -> Void) { self.run = run }
    }
    var thread = pthread_t()
    let outcome = pthread_create(
        &thread,
        nil,
        { job in
            Unmanaged<Job>.fromOpaque(job!).takeRetainedValue().run()
            return nil
        },
        Unmanaged.passRetained(Job(body)).toOpaque()
    )
    precondition(outcome == 0, "cannot start a thread")
    pthread_detach(thread)
}

extension StringProtocol {
    /// Without white space at either end.
    var trimmed: String { String(drop(while: \.isWhitespace).reversed().drop(while: \.isWhitespace).reversed()) }
}
