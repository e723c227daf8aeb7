/// Gathers the code of one function: instructions, constants, registers and variables.
final class FunctionBuilder {
    struct Block {
        /// The number of local variables outside of it.
        let outer: Int
        /// Jumps to the end of the loop; nil if the block is not a loop.
        var breaks: [Int]?
        /// A closure uses one of its variables.
        var isCaptured = false
    }

    let parent: FunctionBuilder?
    /// The chunk name for error messages.
    private let chunk: String
    let heap: Heap
    /// The line of the token that the parser has consumed last.
    var line = 1

    private(set) var code: [Instruction] = []
    private(set) var lines: [Int32] = []
    private var constants: [LuaValue] = []
    private var stringConstants: [[UInt8]: Int] = [:]
    private var numberConstants: [UInt64: Int] = [:]
    private var children: [Prototype] = []
    private var upvalues: [Prototype.UpvalueSource] = []

    /// All local variables so far, for messages; `active` has the numbers of those that are visible, by register.
    private var locals: [Prototype.LocalVariable] = []
    private var active: [Int] = []
    private var blocks: [Block] = []
    private(set) var firstFree = 0
    private var registerCount = 2

    var parameterCount = 0
    var hasVarargs = false
    /// The instruction that makes the variable `arg`.
    private var varargsTable: Int?
    private var isVarargsTableNamed = false
    private var hasUsedVarargs = false
    /// The line where the function begins; 0: the main function.
    let firstLine: Int

    private static let localsMax = 200
    private static let upvaluesMax = 60

    init(parent: FunctionBuilder?, chunk: String, heap: Heap, firstLine: Int) {
        self.parent = parent
        self.chunk = chunk
        self.heap = heap
        self.firstLine = firstLine
    }

    func finish() -> Prototype {
        if let place = varargsTable, isVarargsTableNamed, !hasUsedVarargs { code[place].opcode = .varargsTable }
        emit(.return)
        makeJumpsRelative()
        assert(blocks.isEmpty, "a block has no end")
        return Prototype(
            chunk: chunk,
            code: code,
            lines: lines,
            constants: constants,
            children: children,
            upvalues: upvalues,
            locals: locals,
            parameterCount: parameterCount,
            hasVarargs: hasVarargs,
            registerCount: registerCount
        )
    }

    private func error(_ text: String) -> LuaSyntaxError { LuaSyntaxError(message: "\(chunk):\(line): \(text)") }

    private func excess(_ limit: Int, _ what: String) -> LuaSyntaxError {
        let name = firstLine == 0 ? "main function" : "function at line \(firstLine)"
        return error("\(name) has more than \(limit) \(what)")
    }

    // MARK: Instructions

    var here: Int { code.count }

    @discardableResult
    func emit(_ opcode: Opcode, _ a: Int = 0, _ b: Int = 0, _ c: Int = 0) -> Int {
        code.append(Instruction(opcode: opcode, a: UInt8(a), b: Int16(b), c: Int32(c)))
        lines.append(Int32(line))
        return code.count - 1
    }

    func change(_ place: Int, _ body: (inout Instruction) -> Void) { body(&code[place]) }

    func setLine(_ line: Int) { lines[lines.count - 1] = Int32(line) }

    func removeLast() {
        code.removeLast()
        lines.removeLast()
    }

    // MARK: Constants

    func constant(_ bytes: [UInt8]) -> Int {
        if let known = stringConstants[bytes] { return known }
        stringConstants[bytes] = constants.count
        constants.append(LuaValue(heap.string(bytes)))
        return constants.count - 1
    }

    func constant(_ number: Double) -> Int {
        // 0 and -0 are the same constant, as in Lua: whichever is first.
        let key = number == 0 ? 0 : number.bitPattern
        if let known = numberConstants[key] { return known }
        numberConstants[key] = constants.count
        constants.append(LuaValue(number))
        return constants.count - 1
    }

    func isString(constant: Int) -> Bool { constants[constant].isString }

    func add(child: Prototype) -> Int {
        children.append(child)
        return children.count - 1
    }

    // MARK: Registers

    func reserve(_ count: Int) throws(LuaSyntaxError) {
        firstFree += count
        if firstFree > Instruction.registersMax { throw error("function or expression too complex") }
        registerCount = max(registerCount, firstFree)
    }

    /// Registers are released in the opposite order of their reservation. Those of variables stay.
    func release(_ register: Int) {
        guard register >= active.count else { return }
        firstFree -= 1
        assert(register == firstFree, "register \(register) is not the last one")
    }

    func releaseTemporaries() { firstFree = active.count }
    func release(to register: Int) { firstFree = register }

    // MARK: Variables

    var activeCount: Int { active.count }

    /// Fails if the function cannot have `count` more variables.
    func admit(_ count: Int) throws(LuaSyntaxError) {
        if active.count + count > FunctionBuilder.localsMax {
            throw excess(FunctionBuilder.localsMax, "local variables")
        }
    }

    /// Makes variables of the next registers. They become visible now, and the caller reserves the registers.
    func declare(_ names: [[UInt8]]) throws(LuaSyntaxError) {
        try admit(names.count)
        for name in names {
            let register = active.count
            active.append(locals.count)
            locals.append(Prototype.LocalVariable(name: name, register: register, range: here..<Int.max))
        }
    }

    /// Finds a variable: in this function, in those around it, or else among the globals.
    func resolve(_ name: [UInt8]) throws(LuaSyntaxError) -> Expression {
        if let register = register(of: name) { return Expression(.local(register)) }
        if let upvalue = try upvalue(name) { return Expression(.upvalue(upvalue)) }
        return Expression(.global(constant(name)))
    }

    private func register(of name: [UInt8]) -> Int? {
        let register = active.lastIndex { locals[$0].name == name }
        if register == parameterCount { isVarargsTableNamed = true }
        return register
    }

    /// Declares the table of the extra arguments that scripts for Lua 5.0 expect. It is only created if the function
    /// names it and does not use `...`.
    func declareVarargsTable() throws(LuaSyntaxError) {
        try declare([Array("arg".utf8)])
        try reserve(1)
        varargsTable = emit(.loadNil, parameterCount, 0, parameterCount)
    }

    func useVarargs() { hasUsedVarargs = true }

    private func upvalue(_ name: [UInt8]) throws(LuaSyntaxError) -> Int? {
        if let known = upvalues.firstIndex(where: { $0.name == name }) { return known }
        guard let parent else { return nil }
        let source: Prototype.UpvalueSource
        if let register = parent.register(of: name) {
            parent.capture(register)
            source = Prototype.UpvalueSource(isRegister: true, index: register, name: name)
        } else if let index = try parent.upvalue(name) {
            source = Prototype.UpvalueSource(isRegister: false, index: index, name: name)
        } else {
            return nil
        }
        if upvalues.count >= FunctionBuilder.upvaluesMax { throw excess(FunctionBuilder.upvaluesMax, "upvalues") }
        upvalues.append(source)
        return upvalues.count - 1
    }

    private func capture(_ register: Int) {
        // Parameters belong to no block; a return closes them.
        if let block = blocks.lastIndex(where: { $0.outer <= register }) { blocks[block].isCaptured = true }
    }

    // MARK: Blocks

    func enterBlock(isLoop: Bool = false) { blocks.append(Block(outer: active.count, breaks: isLoop ? [] : nil)) }

    func leaveBlock() {
        let block = blocks.removeLast()
        if block.isCaptured { emit(.close, block.outer) }
        endVariables(from: block.outer)
        firstFree = active.count
        patch(block.breaks ?? [], to: here)
    }

    private func endVariables(from count: Int) {
        for variable in active[count...] { locals[variable].range = locals[variable].range.lowerBound..<here }
        active.removeSubrange(count...)
    }

    /// Emits a jump out of the innermost loop. Returns false if there is none.
    func emitBreak() -> Bool {
        guard let loop = blocks.lastIndex(where: { $0.breaks != nil }) else { return false }
        if blocks[loop...].contains(where: \.isCaptured) { emit(.close, blocks[loop].outer) }
        blocks[loop].breaks?.append(emit(.jump))
        return true
    }

    // MARK: Jumps

    /// During compilation, jumps hold absolute targets. At run time, they hold offsets from the next instruction.
    private func makeJumpsRelative() {
        for place in code.indices {
            switch code[place].opcode {
            case .jump, .test, .testCopy, .prepareLoop, .loop, .loopIterator: code[place].c -= Int32(place + 1)
            default: break
            }
        }
    }

    /// Patches jumps whose tested value is not needed at the target.
    func patch(_ jumps: [Int], to target: Int) {
        for jump in jumps {
            dropCopy(jump)
            code[jump].c = Int32(target)
        }
    }

    private func dropCopy(_ jump: Int) {
        guard code[jump].opcode == .testCopy else { return }
        code[jump].opcode = .test
        code[jump].a = UInt8(code[jump].b >> 1)
        code[jump].b &= 1
    }

    func dropCopies(_ jumps: [Int]) { for jump in jumps { dropCopy(jump) } }

    func needsBoolean(_ jumps: [Int]) -> Bool { jumps.contains { code[$0].opcode != .testCopy } }

    /// Sends jumps that copy their value to `register` to `target`, and the others, which have none, to `boolean`.
    func patch(_ jumps: [Int], to target: Int, copyingTo register: Int, others boolean: Int) {
        for jump in jumps {
            guard code[jump].opcode == .testCopy else {
                code[jump].c = Int32(boolean)
                continue
            }
            if code[jump].b >> 1 == register { dropCopy(jump) } else { code[jump].a = UInt8(register) }
            code[jump].c = Int32(target)
        }
    }
}
