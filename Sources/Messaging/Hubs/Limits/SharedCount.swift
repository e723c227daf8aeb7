/// A number that all shards of a node read and change. The shell supplies one that is safe across threads.
package protocol SharedCount: AnyObject {
    var value: Int { get }
    func add(_ delta: Int)
}
