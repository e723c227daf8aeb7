/// A lexical token.
struct Token {
    /// The raw value is the token's text in error messages.
    enum Kind: String {
        case and, `break`, `do`, `else`, elseif, end, `false`, `for`, function, `if`, `in`, local, `nil`, not, or
        case `repeat`, `return`, then, `true`, until, `while`

        case plus = "+"
        case minus = "-"
        case star = "*"
        case slash = "/"
        case percent = "%"
        case caret = "^"
        case hash = "#"
        case equal = "=="
        case notEqual = "~="
        case lessOrEqual = "<="
        case greaterOrEqual = ">="
        case less = "<"
        case greater = ">"
        case assign = "="
        case leftParenthesis = "("
        case rightParenthesis = ")"
        case leftBrace = "{"
        case rightBrace = "}"
        case leftBracket = "["
        case rightBracket = "]"
        case semicolon = ";"
        case colon = ":"
        case comma = ","
        case dot = "."
        case concatenation = ".."
        case ellipsis = "..."

        case number = "<number>"
        case name = "<name>"
        case string = "<string>"
        case endOfInput = "<eof>"
        /// A byte that no token begins with.
        case unknown = "<unknown>"
    }

    var kind: Kind
    /// The line at its end.
    var line: Int
    /// Its position in the source.
    var range: Range<Int>
    var number = 0.0
    /// The name, or the content of the string.
    var bytes: [UInt8] = []
}

/// A compile error. The message starts with the position.
package struct LuaSyntaxError: Error, Equatable {
    package let message: String
}
