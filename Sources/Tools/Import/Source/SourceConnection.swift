import Glibc
import RedisImport

/// The input of one `ImportFeed` and its reader. It connects to a server again after the connection is lost, without
/// making the other feeds wait for the pauses in between.
final class SourceConnection {
    private(set) var source: ImportSource
    private(set) var reader: SourceReader
    /// Nil for files.
    private(set) var probe: ImportProbe?
    /// False while `reader` may have more events.
    private(set) var needsInput = true
    var backoff = SourceBackoff()
    /// Nil while there is no connection.
    private var input: (any ImportInput)?
    /// When to connect again, and when to give up. Nil while connected, and after `close`.
    private var retry: (next: Double, last: Double)?
    private let settings: ImportRun.Settings

    init(_ source: ImportSource, from position: ReplicationPosition?, _ settings: ImportRun.Settings)
        throws(ImportFailure)
    {
        self.source = source
        self.settings = settings
        (input, reader) = try source.open(from: position, limit: settings.limit)
        if case .server(let endpoint) = source { probe = ImportProbe(endpoint) }
    }

    /// True if commands are arriving, or can arrive.
    var isStreaming: Bool { input != nil && reader.isReadingCommands }
    /// True if a file has been read to its end, and all its events were taken.
    var isAtEnd: Bool { needsInput && input?.isAtEnd == true }
    /// True if there is work to do without waiting for a socket.
    var isReady: Bool { input.map { !needsInput || $0.socket == nil && !$0.isAtEnd } ?? false }
    var request: pollfd? { input?.socket?.request(reads: needsInput) }

    // MARK: Bytes

    func next() throws(ImportFailure) -> SourceReader.Event? {
        guard input != nil else { return nil }
        let event: SourceReader.Event?
        do throws(SourceError) { event = try reader.next() } catch { throw ImportFailure(error) }
        needsInput = event == nil
        return event
    }

    func acknowledge(_ position: ReplicationPosition?) {
        if source.isServer, input != nil { reader.acknowledge(position?.offset ?? 0) }
    }

    func send() throws(ImportFailure) { try input?.send(&reader.output) }

    /// Returns the number of bytes that have arrived.
    func receive(_ buffer: UnsafeMutableRawBufferPointer) throws(ImportFailure) -> Int {
        guard needsInput, let input, !input.isAtEnd, let bytes = try input.receive(buffer) else { return 0 }
        reader.feed(bytes)
        needsInput = false
        return bytes.count
    }

    /// Returns false if there is no further file.
    func openNextFile() throws(ImportFailure) -> Bool {
        guard try input?.openNext() == true else { return false }
        reader = SourceReader(limit: settings.limit)
        return true
    }

    // MARK: Connections

    /// Drops the connection, and has `reconnect` make another one after a pause.
    func drop(for seconds: Double = 0) {
        guard input != nil || retry != nil else { return }
        input = nil
        let next = ImportClock.now + seconds
        retry = (next, next + settings.timeout)
    }

    /// Drops a connection that has failed. Throws if that has happened too often.
    func noteLost(_ reason: String) throws(ImportFailure) {
        switch backoff.connectionLost(reason, wasFullSync: reader.isFullSync) {
        case .giveUp(let text): throw .source(text)
        case .retry(let seconds): drop(for: seconds)
        }
    }

    /// Turns to the server that has taken over from this one.
    func move(to endpoint: RedisEndpoint) {
        source = .server(endpoint)
        probe = ImportProbe(endpoint)
        drop()
    }

    /// Connects if there is no connection, and the pause is over. Throws if the source has been away for too long.
    ///
    /// - Parameter isHurried: the user waits for the end, so there is only one attempt.
    func reconnect(from position: ReplicationPosition?, isHurried: Bool) throws(ImportFailure) {
        guard let (next, last) = retry, isHurried || ImportClock.now >= next else { return }
        do throws(ImportFailure) {
            (input, reader) = try source.open(from: position, limit: settings.limit)
            needsInput = true
            retry = nil
        } catch {
            guard case .sourceLost(let reason) = error else { throw error }
            guard !isHurried, ImportClock.now < last else {
                throw .source("the source \(source.name) has stopped responding (\(reason))")
            }
            retry = (ImportClock.now + 0.5, last)
        }
    }

    /// Reads nothing more.
    func close() { (input, retry) = (nil, nil) }
}
