import Primitives

/// What `KeySampler` has found in a sample of the Redis keys: long lists and typical TTLs, described in `text`. It may
/// help to explain the alert that `condition` names.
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
