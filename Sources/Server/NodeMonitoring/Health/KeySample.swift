import Primitives

/// Findings from a sample of the Redis keys, such as long lists and typical TTLs. `text` describes them, to help
/// explain the alert that `condition` names.
package struct KeySample: Sendable {
    let condition: String
    let text: String
    /// When the sample was taken.
    package let time: Instant

    package init(condition: String, text: String, time: Instant) {
        self.condition = condition
        self.text = text
        self.time = time
    }
}
