/// Why a step of an erasure (the removal of messages from the history and from the nodes' disks) has failed.
package struct ErasureFailure: Error, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
}
