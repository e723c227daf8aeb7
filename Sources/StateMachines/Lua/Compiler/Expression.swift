/// What the compiler knows of an expression whose value is not needed yet. Code is only emitted once its destination is
/// known, so most values are computed where they are used.
struct Expression {
    enum Kind {
        /// An empty list of expressions.
        case none
        case `nil`
        case boolean(Bool)
        case number(Double)
        /// The number of a constant.
        case string(Int)
        /// A local variable, which is a register.
        case local(Int)
        case upvalue(Int)
        /// The number of the constant with its name.
        case global(Int)
        /// A register and an operand.
        case indexed(table: Int, key: Int)
        /// An instruction whose register `a` is still to be chosen.
        case pending(Int)
        /// The value is in this register.
        case register(Int)
        /// A jump that is taken if the comparison before it holds.
        case comparison(Int)
        /// An instruction whose number of results is still to be chosen.
        case call(Int)
        case varargs(Int)
    }

    var kind: Kind
    /// Jumps out of the expression that are taken when its value is known to count as true, or as false. They are
    /// instructions `test`, `testCopy`, and `jump` after a comparison.
    var whenTrue: [Int] = []
    var whenFalse: [Int] = []

    init(_ kind: Kind) { self.kind = kind }

    var hasJumps: Bool { !whenTrue.isEmpty || !whenFalse.isEmpty }

    /// The number, if nothing else can be the result.
    var constantNumber: Double? {
        guard case .number(let number) = kind, !hasJumps else { return nil }
        return number
    }

    var hasManyResults: Bool {
        switch kind {
        case .call, .varargs: true
        default: false
        }
    }
}
