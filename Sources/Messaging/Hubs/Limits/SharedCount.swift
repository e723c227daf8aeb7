/// A number that all shards of a node read and change. The shell supplies a thread-safe implementation.
package protocol SharedCount: AnyObject {
    var value: Int { get }
    func add(_ delta: Int)
}
