/// Stops the process unless `holds`, in a release build too, and prints the rule and the values that broke it.
///
/// An optimized `precondition` traps without a word. This costs as little: `values` is only evaluated on failure.
/// CONTRIBUTING.md says when to use it, and when `assert`.
@inlinable @inline(__always)
package func invariant(
    _ holds: Bool,
    _ rule: StaticString,
    _ values: @autoclosure () -> String,
    file: StaticString = #fileID,
    line: UInt = #line
) {
    if _slowPath(!holds) { invariantViolated(rule, values(), file: file, line: line) }
}

@usableFromInline @inline(never)
func invariantViolated(_ rule: StaticString, _ values: String, file: StaticString, line: UInt) -> Never {
    fatalError("invariant violated: \(rule) (\(values))", file: file, line: line)
}
