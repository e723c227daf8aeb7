/// What one instruction does. R is the frame's registers, K the constants. An *operand* is a register, or if it is
/// negative, a constant. A *target* is the distance from the next instruction.
enum Opcode: UInt8 {
    /// R[a] = operand c
    case move
    /// R[a] … R[c] = nil
    case loadNil
    /// R[a] = b ≠ 0; then c instructions are skipped.
    case loadBoolean
    /// R[a] = upvalue c
    case getUpvalue
    /// upvalue a = operand c
    case setUpvalue
    /// R[a] = global K[c]. Here and below, K[c] is operand -1 - c.
    case getGlobal
    /// global K[c] = R[a]
    case setGlobal
    /// R[a] = R[b][operand c]
    case getIndex
    /// The same, where the operand is a constant string.
    case getField
    /// R[a][operand b] = operand c
    case setIndex
    /// The same, where operand b is a constant string.
    case setField
    /// R[a] = a table with space for b values and c other entries
    case newTable
    /// R[a][c], R[a][c + 1] … = R[a + 1] … R[a + b]; with b = -1, up to the top of the stack
    case setList
    /// R[a + 1] = R[b]; R[a] = R[b][operand c]
    case getMethod

    /// R[a] = operand b + operand c, and so on
    case add, subtract, multiply, divide, modulo, power
    /// R[a] = -operand c, and so on
    case negate, not, length
    /// R[a] = R[b] .. … .. R[c]
    case concatenate

    /// Continues at target c.
    case jump
    /// Continues at target c if R[a] counts as true (b = 1) or as false (b = 0).
    case test
    /// The same for R[b >> 1], which is copied to R[a] before the jump; b & 1 is what it must count as.
    case testCopy
    /// If (operand b == operand c) is what a says, the jump that follows is taken, and else skipped.
    case equal, less, lessOrEqual

    /// Calls R[a] with b arguments after it; with b = -1, up to the top of the stack. Then R[a] … has c results; with c
    /// = -1 all of them, up to the top of the stack.
    case call
    /// The same with all results, in the place of the running function if R[a] is a closure. A return follows.
    case tailCall
    /// Returns R[a] … with b values; with b = -1, up to the top of the stack.
    case `return`

    /// Prepares the numeric loop of R[a] (index), R[a + 1] (limit) and R[a + 2] (step), and continues at target c.
    case prepareLoop
    /// Steps that loop: R[a + 3] is the next index, and target c its body.
    case loop
    /// R[a + 3] … R[a + 2 + c] = R[a](R[a + 1], R[a + 2])
    case callIterator
    /// Continues at target c if R[a + 3] is not nil, which then becomes R[a + 2].
    case loopIterator

    /// Closes the upvalues of R[a] and above.
    case close
    /// R[a] = a closure of child c
    case closure
    /// R[a] … = c of the frame's extra arguments; with c = -1 all of them, up to the top of the stack
    case varargs
    /// R[a] = a table of the frame's extra arguments and their number `n`, as in Lua 5.0
    case varargsTable
}

struct Instruction {
    var opcode: Opcode
    var a: UInt8 = 0
    var b: Int16 = 0
    var c: Int32 = 0

    /// Lua's own bound is the same.
    static let registersMax = 250
    /// More constants than this have to be loaded into a register first.
    static let constantOperandsMax = 1 << 15
}
