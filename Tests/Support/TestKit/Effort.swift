import Glibc
import Testing

/// How much work the tests do. They are quick by default, because every change waits for them. With
/// `VENCEJO_THOROUGH=1`, random tests use more seeds and rounds, and the long runs are included.
public enum Effort {
    fileprivate static let isThorough = getenv("VENCEJO_THOROUGH") != nil

    /// Chooses a size. The seeds of a quick run should be the first ones of a thorough run.
    public static func of<Size>(_ quick: Size, thorough: Size) -> Size { isThorough ? thorough : quick }
}

extension Trait where Self == ConditionTrait {
    /// A long run that cannot be made smaller.
    public static var thorough: ConditionTrait { .enabled(if: Effort.isThorough, "needs VENCEJO_THOROUGH=1") }
}
