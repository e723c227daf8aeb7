/// What is fixed when the program is built.
package enum BuildInfo {
    package static let version = "0.7.0"

    /// True if this program is newer than another node's. Otherwise that node supports all feature levels that this one
    /// does, so it can only announce a lower one because of its pin.
    package static func isNewer(than other: String) -> Bool {
        func numbers(_ text: String) -> [Int] { text.split { !$0.isNumber }.compactMap { Int($0) } }
        return numbers(other).lexicographicallyPrecedes(numbers(version))
    }
}
