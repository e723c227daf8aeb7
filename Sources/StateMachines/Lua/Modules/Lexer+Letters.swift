extension Lexer {
    /// What C calls alphanumeric.
    static func isLetterOrDigit(_ byte: UInt8) -> Bool { isDigit(byte) || (byte | 32 >= 97 && byte | 32 <= 122) }
}
