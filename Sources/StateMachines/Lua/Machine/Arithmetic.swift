/// The operators on numbers.
enum Arithmetic {
    @inline(__always)
    static func modulo(_ a: Double, _ b: Double) -> Double { a - (a / b).rounded(.down) * b }

    static func calculate(_ opcode: Opcode, _ a: Double, _ b: Double) -> Double {
        switch opcode {
        case .add: a + b
        case .subtract: a - b
        case .multiply: a * b
        case .divide: a / b
        case .modulo: modulo(a, b)
        case .power: Elementary.power(a, b)
        default: -a
        }
    }
}
