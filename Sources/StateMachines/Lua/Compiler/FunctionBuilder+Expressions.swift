extension FunctionBuilder {
    // MARK: Values

    /// Reads a variable. Afterwards, the expression is a constant, a register, a pending instruction or a comparison.
    func read(_ expression: inout Expression) {
        switch expression.kind {
        case .local(let register): expression.kind = .register(register)
        case .upvalue(let index): expression.kind = .pending(emit(.getUpvalue, 0, 0, index))
        case .global(let name): expression.kind = .pending(emit(.getGlobal, 0, 0, name))
        case .indexed(let table, let key):
            releaseOperand(key)
            release(table)
            let isField = key < 0 && isString(constant: -1 - key)
            expression.kind = .pending(emit(isField ? .getField : .getIndex, 0, table, key))
        case .call(let place):
            change(place) { $0.c = 1 }
            expression.kind = .register(Int(code[place].a))
        case .varargs(let place):
            change(place) { $0.c = 1 }
            expression.kind = .pending(place)
        default: break
        }
    }

    func releaseOperand(_ operand: Int) { if operand >= 0 { release(operand) } }

    /// Releases the register of an expression that is a temporary value.
    func release(_ expression: Expression) {
        if case .register(let register) = expression.kind { release(register) }
    }

    /// Gives a value its register, without regard to its jumps. A comparison still has none.
    private func put(_ expression: inout Expression, into register: Int) {
        read(&expression)
        switch expression.kind {
        case .nil: emit(.loadNil, register, 0, register)
        case .boolean(let value): emit(.loadBoolean, register, value ? 1 : 0)
        case .number(let number): emit(.move, register, 0, -1 - constant(number))
        case .string(let constant): emit(.move, register, 0, -1 - constant)
        case .pending(let place): change(place) { $0.a = UInt8(register) }
        case .register(let source): if source != register { emit(.move, register, 0, source) }
        default: return
        }
        expression.kind = .register(register)
    }

    /// Puts the value into a register, on every path out of the expression.
    func move(_ expression: inout Expression, to register: Int) {
        put(&expression, into: register)
        if case .comparison(let jump) = expression.kind { expression.whenTrue.append(jump) }
        if expression.hasJumps {
            var (whenFalse, whenTrue) = (-1, -1)
            if needsBoolean(expression.whenTrue) || needsBoolean(expression.whenFalse) {
                var past: [Int] = []
                if case .comparison = expression.kind {} else { past = [emit(.jump)] }
                whenFalse = emit(.loadBoolean, register, 0, 1)
                whenTrue = emit(.loadBoolean, register, 1, 0)
                patch(past, to: here)
            }
            patch(expression.whenFalse, to: here, copyingTo: register, others: whenFalse)
            patch(expression.whenTrue, to: here, copyingTo: register, others: whenTrue)
        }
        expression = Expression(.register(register))
    }

    func moveToNext(_ expression: inout Expression) throws(LuaSyntaxError) {
        read(&expression)
        release(expression)
        try reserve(1)
        move(&expression, to: firstFree - 1)
    }

    /// Puts the value into a register, unless it is in one already.
    func moveToAny(_ expression: inout Expression) throws(LuaSyntaxError) -> Int {
        read(&expression)
        if case .register(let register) = expression.kind {
            if !expression.hasJumps { return register }
            if register >= activeCount {
                move(&expression, to: register)
                return register
            }
        }
        try moveToNext(&expression)
        return firstFree - 1
    }

    /// A register, or a constant as a negative number.
    func operand(_ expression: inout Expression) throws(LuaSyntaxError) -> Int {
        read(&expression)
        if !expression.hasJumps {
            var found: Int?
            switch expression.kind {
            case .number(let number): found = constant(number)
            case .string(let constant): found = constant
            default: break
            }
            if let found, found < Instruction.constantOperandsMax { return -1 - found }
        }
        return try moveToAny(&expression)
    }

    /// Asks a call or `...` for this many results; -1: all. They begin in the next register.
    func setResults(_ expression: Expression, _ count: Int) throws(LuaSyntaxError) {
        switch expression.kind {
        case .call(let place): change(place) { $0.c = Int32(count) }
        case .varargs(let place):
            let register = UInt8(firstFree)
            change(place) {
                $0.c = Int32(count)
                $0.a = register
            }
            try reserve(1)
        default: assertionFailure("the expression has one result")
        }
    }

    func store(_ value: inout Expression, in variable: Expression) throws(LuaSyntaxError) {
        switch variable.kind {
        case .local(let register):
            read(&value)
            release(value)
            move(&value, to: register)
            return
        case .upvalue(let index):
            let source = try operand(&value)
            emit(.setUpvalue, index, 0, source)
        case .global(let name):
            let source = try moveToAny(&value)
            emit(.setGlobal, source, 0, name)
        case .indexed(let table, let key):
            let source = try operand(&value)
            let isField = key < 0 && isString(constant: -1 - key)
            emit(isField ? .setField : .setIndex, table, key, source)
        default: assertionFailure("the expression is not a variable")
        }
        release(value)
    }

    /// Makes `expression` the element of it that `key` names.
    func index(_ expression: inout Expression, by key: inout Expression) throws(LuaSyntaxError) {
        guard case .register(let table) = expression.kind else { return assertionFailure("the table has no register") }
        expression.kind = .indexed(table: table, key: try operand(&key))
    }

    /// Prepares a call of `expression:name(…)`: the function and the object are in the next two registers.
    func method(_ expression: inout Expression, _ name: [UInt8]) throws(LuaSyntaxError) {
        let object = try moveToAny(&expression)
        release(expression)
        let function = firstFree
        try reserve(2)
        var key = Expression(.string(constant(name)))
        let operand = try operand(&key)
        emit(.getMethod, function, object, operand)
        releaseOperand(operand)
        expression = Expression(.register(function))
    }

    // MARK: Conditions

    /// Continues here if the value counts as true; `whenFalse` has the jumps for the other case.
    func continueWhenTrue(_ expression: inout Expression) throws(LuaSyntaxError) {
        read(&expression)
        switch expression.kind {
        case .number, .string, .boolean(true): break
        case .comparison(let jump):
            change(jump - 1) { $0.a ^= 1 }
            expression.whenFalse.append(jump)
        default: expression.whenFalse.append(try test(&expression, 0))
        }
        patch(expression.whenTrue, to: here)
        expression.whenTrue = []
    }

    /// Continues here if the value counts as false; `whenTrue` has the jumps for the other case.
    func continueWhenFalse(_ expression: inout Expression) throws(LuaSyntaxError) {
        read(&expression)
        switch expression.kind {
        case .nil, .boolean(false): break
        case .comparison(let jump): expression.whenTrue.append(jump)
        default: expression.whenTrue.append(try test(&expression, 1))
        }
        patch(expression.whenFalse, to: here)
        expression.whenFalse = []
    }

    /// Emits a jump that is taken if the value counts as `condition`.
    private func test(_ expression: inout Expression, _ condition: Int) throws(LuaSyntaxError) -> Int {
        if case .pending(let place) = expression.kind, code[place].opcode == .not {
            let register = Int(code[place].c)
            removeLast()
            return emit(.test, register, 1 - condition)
        }
        // Which register gets the value is decided with the target of the jump.
        let register = try moveToAnyWithoutJumps(&expression)
        release(expression)
        return emit(.testCopy, 0, register << 1 | condition)
    }

    private func moveToAnyWithoutJumps(_ expression: inout Expression) throws(LuaSyntaxError) -> Int {
        if case .register(let register) = expression.kind { return register }
        try reserve(1)
        put(&expression, into: firstFree - 1)
        return firstFree - 1
    }

    func not(_ expression: inout Expression) throws(LuaSyntaxError) {
        read(&expression)
        switch expression.kind {
        case .nil, .boolean(false): expression.kind = .boolean(true)
        case .number, .string, .boolean(true): expression.kind = .boolean(false)
        case .comparison(let jump): change(jump - 1) { $0.a ^= 1 }
        default:
            let register = try moveToAnyWithoutJumps(&expression)
            release(expression)
            expression.kind = .pending(emit(.not, 0, 0, register))
        }
        swap(&expression.whenTrue, &expression.whenFalse)
        // The copied values would be those before the negation.
        dropCopies(expression.whenTrue)
        dropCopies(expression.whenFalse)
    }

    // MARK: Operators

    func negate(_ expression: inout Expression, line: Int) throws(LuaSyntaxError) {
        if let number = expression.constantNumber {
            expression.kind = .number(-number)
            return
        }
        try unary(.negate, &expression, line: line)
    }

    func unary(_ opcode: Opcode, _ expression: inout Expression, line: Int) throws(LuaSyntaxError) {
        let register = try moveToAny(&expression)
        release(expression)
        expression = Expression(.pending(emit(opcode, 0, 0, register)))
        setLine(line)
    }

    /// Does what has to be done with the left side of an operator before the right side is compiled.
    func prepare(_ left: inout Expression, for sign: BinaryOperator) throws(LuaSyntaxError) {
        switch sign {
        case .and: try continueWhenTrue(&left)
        case .or: try continueWhenFalse(&left)
        case .concatenate: try moveToNext(&left)
        default:
            // Two constant numbers may be folded into one.
            if left.constantNumber == nil { _ = try operand(&left) }
        }
    }

    func combine(_ sign: BinaryOperator, _ left: inout Expression, _ right: inout Expression, line: Int)
        throws(LuaSyntaxError)
    {
        switch sign {
        case .and:
            read(&right)
            // Long chains append to one array.
            left.whenFalse += right.whenFalse
            left.whenTrue = right.whenTrue
            left.kind = right.kind
        case .or:
            read(&right)
            left.whenTrue += right.whenTrue
            left.whenFalse = right.whenFalse
            left.kind = right.kind
        case .concatenate: try concatenate(&left, &right, line: line)
        case .arithmetic(let opcode):
            if let a = left.constantNumber, let b = right.constantNumber,
                let result = FunctionBuilder.fold(opcode, a, b)
            {
                left = Expression(.number(result))
                return
            }
            let (first, second) = try operands(&left, &right)
            left = Expression(.pending(emit(opcode, 0, first, second)))
            setLine(line)
        case .comparison(let opcode, let isExpected, let isSwapped):
            let (first, second) = try operands(&left, &right)
            emit(opcode, isExpected ? 1 : 0, isSwapped ? second : first, isSwapped ? first : second)
            setLine(line)
            left = Expression(.comparison(emit(.jump)))
        }
    }

    private func operands(_ left: inout Expression, _ right: inout Expression) throws(LuaSyntaxError) -> (Int, Int) {
        let second = try operand(&right)
        let first = try operand(&left)
        // The register that was reserved last is released first.
        releaseOperand(max(first, second))
        releaseOperand(min(first, second))
        return (first, second)
    }

    /// A chain of `..` becomes one instruction, which makes one string.
    private func concatenate(_ left: inout Expression, _ right: inout Expression, line: Int) throws(LuaSyntaxError) {
        guard case .register(let first) = left.kind else { return assertionFailure("the left side has no register") }
        if !right.hasJumps, case .pending(let place) = right.kind, code[place].opcode == .concatenate {
            assert(Int(code[place].b) == first + 1, "the operands are not neighbours")
            release(left)
            change(place) { $0.b = Int16(first) }
            left = Expression(.pending(place))
            return
        }
        try moveToNext(&right)
        release(right)
        release(left)
        left = Expression(.pending(emit(.concatenate, 0, first, first + 1)))
        setLine(line)
    }

    /// Returns nil if the result has to be calculated at run time.
    private static func fold(_ opcode: Opcode, _ a: Double, _ b: Double) -> Double? {
        if (opcode == .divide || opcode == .modulo) && b == 0 { return nil }
        let result = Arithmetic.calculate(opcode, a, b)
        return result.isNaN ? nil : result
    }
}

enum BinaryOperator {
    case and, or, concatenate
    case arithmetic(Opcode)
    /// `a > b` is `b < a`, and `a ~= b` is that `a == b` does not hold.
    case comparison(Opcode, isExpected: Bool = true, isSwapped: Bool = false)

    /// How strongly the operator binds to its left and right side.
    var priority: (left: Int, right: Int) {
        switch self {
        case .or: (1, 1)
        case .and: (2, 2)
        case .comparison: (3, 3)
        case .concatenate: (5, 4)
        case .arithmetic(.add), .arithmetic(.subtract): (6, 6)
        case .arithmetic(.power): (10, 9)
        case .arithmetic: (7, 7)
        }
    }

    static let unaryPriority = 8

    init?(_ token: Token.Kind) {
        switch token {
        case .and: self = .and
        case .or: self = .or
        case .concatenation: self = .concatenate
        case .plus: self = .arithmetic(.add)
        case .minus: self = .arithmetic(.subtract)
        case .star: self = .arithmetic(.multiply)
        case .slash: self = .arithmetic(.divide)
        case .percent: self = .arithmetic(.modulo)
        case .caret: self = .arithmetic(.power)
        case .equal: self = .comparison(.equal)
        case .notEqual: self = .comparison(.equal, isExpected: false)
        case .less: self = .comparison(.less)
        case .lessOrEqual: self = .comparison(.lessOrEqual)
        case .greater: self = .comparison(.less, isSwapped: true)
        case .greaterOrEqual: self = .comparison(.lessOrEqual, isSwapped: true)
        default: return nil
        }
    }
}
