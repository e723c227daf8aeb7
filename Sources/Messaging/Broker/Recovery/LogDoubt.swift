/// The logs of a node that may lack entries that it has acknowledged, although they have no holes.
package enum LogDoubt: UInt8, Comparable, Sendable {
    case none = 0
    /// The machine lost its power, and commands on keys were not synced before they were acknowledged.
    case keys = 1
    /// The data directory is a copy of an older state. Nobody knows how much was acknowledged after it.
    case all = 2

    package static func < (left: LogDoubt, right: LogDoubt) -> Bool { left.rawValue < right.rawValue }
}
