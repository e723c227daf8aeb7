import Primitives

/// A description of some sampled Redis keys, which may help to explain the alert that `condition` names.
package struct KeySample: Sendable {
    let condition: String
    let text: String
    package let time: Instant

    package init(condition: String, text: String, time: Instant) {
        self.condition = condition
        self.text = text
        self.time = time
    }
}
