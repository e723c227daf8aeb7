/// Why a script, or a part of it, has ended early.
package struct LuaError: Error {
    package enum Cause: Equatable, Sendable {
        /// `error`, or a runtime error. Scripts can catch it with `pcall`.
        case script
        /// The run has used up one of its `LuaLimits`. Nothing in the script catches that.
        case instructions, memory, depth
    }

    package let cause: Cause
    /// What `pcall` returns: usually a string with the position in front. Valid until the interpreter's next run.
    package let value: LuaValue
    /// The line that the innermost function of a script was at. 0: there was none.
    package let line: Int

    init(_ value: LuaValue, cause: Cause = .script, line: Int) {
        self.cause = cause
        self.value = value
        self.line = line
    }

    /// The human-readable message. It is "nil" or the like for values that are neither strings nor numbers.
    package var text: String { value.string?.text ?? value.number.map(NumberText.text) ?? value.kind.name }
}

/// What one run may use. All three are counted alike on every replica, and none depends on time.
package struct LuaLimits: Equatable, Sendable {
    /// At least as many as the run has executed. A call counts the whole length of the function at once, and
    /// functions of the library count what they do with long strings and tables.
    package var instructions: Int
    /// The total size of all strings, tables, functions and coroutines that are not freed yet.
    package var bytes: Int
    /// The maximum depth of nested script function calls.
    package var depth: Int

    package init(instructions: Int = 1_000_000_000, bytes: Int = 256 << 20, depth: Int = 16_000) {
        self.instructions = instructions
        self.bytes = bytes
        self.depth = depth
    }
}
