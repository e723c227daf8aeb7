/// The condition of the disk that holds a node's log.
package enum DiskCondition: Int, Comparable, Sendable {
    case well
    /// It accepts writes, but does not complete them in time.
    case slow
    /// It refuses writes, or has less free space than the configured minimum.
    case full

    package static func < (a: DiskCondition, b: DiskCondition) -> Bool { a.rawValue < b.rawValue }
}

/// Whether a disk has enough free space. After it had too little, it needs a tenth more than the minimum. Otherwise a
/// node at the limit would hand over its partitions and take them back with every file that is created or deleted.
package struct FreeSpace: Sendable {
    /// In bytes. Zero disables the check.
    private let floor: UInt64
    package private(set) var isLow = false

    package init(floor: UInt64) { self.floor = floor }

    package mutating func look(free: UInt64) { isLow = free < (isLow ? floor + floor / 10 : floor) }
}
