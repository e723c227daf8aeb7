/// The logs of a node that may lack entries that it has acknowledged, although they have no holes.
package enum LogDoubt: UInt8, Comparable, Sendable {
    case none = 0
    /// The machine lost power, and Redis commands were acknowledged before they were synced.
    case keys = 1
    /// The data directory was cloned or restored from an older state, so any number of acknowledged entries may be
    /// missing.
    case all = 2

    package static func < (left: LogDoubt, right: LogDoubt) -> Bool { left.rawValue < right.rawValue }
}
