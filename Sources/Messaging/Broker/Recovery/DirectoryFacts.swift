/// What a starting node observes about its data directory and its machine. `DirectoryVerdict` interprets it.
package struct DirectoryFacts: Sendable {
    /// The file that an operator creates to say that the directory was restored.
    package static let restoredFile = "RESTORED"

    /// The birth of the directory's `LOCK` file.
    package var lock: FileBirth
    /// The kernel's boot ID, or empty if it is unavailable.
    package var boot: [UInt8]
    /// The directory's seal shows that its files were overwritten in place.
    package var isSealBroken = false
    package var hasRestoredFile = false
    /// The log is missing, or has lost records other than a torn tail.
    package var hasLogHoles = false

    package init(lock: FileBirth, boot: [UInt8]) {
        self.lock = lock
        self.boot = boot
    }
}
