import Dispatch

/// Delivers signals to the process as a stream instead of letting them terminate it.
package enum Signals {
    private static let queue = DispatchQueue(label: "signals")

    /// Yields an element when one of the signals arrives, from now until the process exits.
    package static func stream(_ numbers: Int32...) async -> AsyncStream<Void> {
        let (stream, continuation) = AsyncStream.makeStream(of: Void.self)
        for number in numbers {
            let source = DispatchSource.makeSignalSource(signal: number, queue: queue)
            // The handler keeps its source alive.
            source.setEventHandler { withExtendedLifetime(source) { _ = continuation.yield() } }
            await withCheckedContinuation { isTaken in
                source.setRegistrationHandler { isTaken.resume() }
                source.resume()
            }
        }
        return stream
    }
}
