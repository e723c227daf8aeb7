/// How many values a native function of Redis may have in the stack. The libraries here have no such stack, but count
/// what it would hold, so that deep nesting fails at the same place.
enum StackLimit {
    private static let max = 8000

    /// True if `count` more values fit on top of `used`.
    static func hasSpace(for count: Int, behind used: Int) -> Bool { used + count <= max }

    static func require(_ count: Int, behind used: Int, _ call: LuaCall, _ text: String) throws(LuaError) {
        guard hasSpace(for: count, behind: used) else { throw call.error("stack overflow (\(text))") }
    }
}
