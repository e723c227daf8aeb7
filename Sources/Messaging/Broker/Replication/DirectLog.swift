import Primitives

/// The log as a broker uses it without waiting for the end of the turn.
///
/// Usually a broker gathers what a turn has brought, and asks for one write. That does not help a client that sends its
/// next command when the last one is answered: for it, only the round trip to the log matters.
package protocol DirectLog: AnyObject {
    /// Reads the monotonic clock. The time of the last turn says nothing about a lease or an expiry: the process
    /// may have been paused since.
    var now: Instant { get }
    /// Returns the current time if the log can be written now, and no other input of this turn could share the write.
    func timeIfFree() -> (now: Instant, wall: Timestamp)?
    /// Writes the next entry of the group, as durably as the settings for keys demand. Returns false if it has to use
    /// the regular path.
    func write(_ entry: Entry, of group: GroupID) -> Bool
}
