/// How error messages name a value: `local 'x'`. Only errors compute it, so it costs nothing at run time.
extension Machine {
    /// `attempt to index local 'x' (a nil value)`
    @inline(never)
    func typeError(_ operation: String, _ value: LuaValue, register: Int? = nil) -> LuaError {
        let name = (register ?? self.register(of: value)).flatMap { self.name(ofRegister: $0) }
        let what = name.map { "\($0.kind) '\($0.name)' (a \(value.kind.name) value)" } ?? "a \(value.kind.name) value"
        return error("attempt to \(operation) \(what)")
    }

    func callError(_ value: LuaValue, at place: Int) -> LuaError {
        guard let frame = runningFrame else { return error("attempt to call a \(value.kind.name) value") }
        return typeError("call", value, register: place - frame.pointee.base)
    }

    /// Returns the name of the native function that runs, and whether it was called with a colon.
    func nameOfNative() -> (name: String, isMethod: Bool) {
        guard let frame = runningFrame else { return ("?", false) }
        let instruction = frame.pointee.next.unsafelyUnwrapped[-1]
        guard instruction.opcode == .call || instruction.opcode == .tailCall,
            let name = name(ofRegister: Int(instruction.a))
        else { return ("?", false) }
        return (name.name, name.kind == "method")
    }

    /// The topmost frame, if it is of a script.
    private var runningFrame: UnsafeMutablePointer<Coroutine.Frame>? {
        coroutine.pointee.frameCount > 0 && frame.pointee.closure != nil ? frame : nil
    }

    /// Finds the register of the running instruction that has the value.
    private func register(of value: LuaValue) -> Int? {
        guard let frame = runningFrame else { return nil }
        let instruction = frame.pointee.next.unsafelyUnwrapped[-1]
        let candidates: [Int]
        switch instruction.opcode {
        case .getField, .getIndex, .getMethod: candidates = [Int(instruction.b)]
        case .setField, .setIndex: candidates = [Int(instruction.a)]
        case .concatenate: candidates = Array(Int(instruction.b)...Int(instruction.c))
        case .negate, .length: candidates = [Int(instruction.c)]
        default: candidates = [Int(instruction.b), Int(instruction.c)]
        }
        return candidates.first { $0 >= 0 && stack[frame.pointee.base + $0].bits == value.bits }
    }

    private func name(ofRegister register: Int) -> (kind: String, name: String)? {
        guard let frame = runningFrame, let closure = frame.pointee.closure, let next = frame.pointee.next else {
            return nil
        }
        let body = closure.pointee.prototype.pointee
        return Machine.name(of: register, before: next - 1 - body.code, body)
    }

    private static func name(
        of register: Int,
        before place: Int,
        _ body: Prototype.Body
    ) -> (kind: String, name: String)? {
        let prototype = body.owner.takeUnretainedValue()
        if let variable = prototype.locals.last(where: { $0.register == register && $0.range.contains(place) }) {
            // The hidden variables of a loop have parentheses, and no name that a script could know.
            if variable.name.first == UInt8(ascii: "(") { return nil }
            return ("local", String(decoding: variable.name, as: UTF8.self))
        }
        guard let setter = setter(of: register, before: place, body) else { return nil }
        let instruction = body.code[setter]
        func constant(_ operand: Int32) -> String {
            operand < 0 ? body.constants[Int(operand)].string?.text ?? "?" : "?"
        }
        switch instruction.opcode {
        case .getGlobal: return ("global", constant(-1 - instruction.c))
        case .getUpvalue:
            return ("upvalue", String(decoding: prototype.upvalueNames[Int(instruction.c)], as: UTF8.self))
        case .getField, .getIndex: return ("field", constant(instruction.c))
        case .getMethod: return ("method", constant(instruction.c))
        case .move where instruction.c >= 0 && instruction.c < register:
            return name(of: Int(instruction.c), before: setter, body)
        default: return nil
        }
    }

    /// Finds the instruction that has given a register its value, as if the function had run straight to `place`.
    private static func setter(of register: Int, before place: Int, _ body: Prototype.Body) -> Int? {
        var last: Int?
        var index = 0
        while index < place {
            let instruction = body.code[index]
            if instruction.sets(register) { last = index }
            index += 1
            let isJump = instruction.opcode == .jump || instruction.opcode == .test || instruction.opcode == .testCopy
            if isJump, instruction.c > 0, index + Int(instruction.c) <= place { index += Int(instruction.c) }
        }
        return last
    }
}

extension Instruction {
    fileprivate func sets(_ register: Int) -> Bool {
        let first = Int(a)
        switch opcode {
        case .loadNil: return first <= register && register <= Int(c)
        case .getMethod: return register == first || register == first + 1
        case .call, .tailCall, .varargs: return register >= first
        case .callIterator: return register >= first + 3
        case .loop, .prepareLoop, .loopIterator: return register >= first && register <= first + 3
        case .setUpvalue, .setGlobal, .setIndex, .setField, .setList, .jump, .equal, .less, .lessOrEqual,
            .return, .close:
            return false
        // In Lua, a test counts as well: what is after `and` or `or` has no name.
        default: return register == first
        }
    }
}
