import Primitives

/// What a look at some of the Redis keys has found that may explain a condition.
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
