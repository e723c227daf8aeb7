extension Machine {
    /// The value of an operand: a register, or a constant if it is negative.
    @inline(__always)
    private static func operand(
        _ operand: Int,
        _ base: UnsafeMutablePointer<LuaValue>,
        _ constants: UnsafeMutablePointer<LuaValue>
    ) -> LuaValue {
        (operand < 0 ? constants : base)[operand]
    }

    /// Notes where the running function is, before anything that may fail, call or collect.
    @inline(__always)
    private func pause(_ next: UnsafePointer<Instruction>) {
        frame.pointee.next = next
        top = frame.pointee.end
    }

    /// Counts the work of comparing a long string with others. The next jump back or call sees whether it was too much.
    @inline(__always)
    private func weigh(_ value: LuaValue) {
        if value.isString, value.asString.count > 64 { state.pointee.budget &-= value.asString.count / 16 }
    }

    /// Runs the topmost function, and those that it calls, until the one that is marked as the last returns. Its
    /// results are then in the place of the function, up to the top of the stack.
    ///
    /// Only the fast paths are here. Rare cases are separate functions, because this function's stack frame may be
    /// nested up to 200 times.
    func execute() throws(LuaError) {
        var closure = frame.pointee.closure.unsafelyUnwrapped
        var base = stack + frame.pointee.base
        var next = frame.pointee.next.unsafelyUnwrapped
        var constants = closure.pointee.prototype.pointee.constants
        while true {
            let instruction = next.pointee
            next += 1
            let a = Int(instruction.a)
            let b = Int(instruction.b)
            let c = Int(instruction.c)
            switch instruction.opcode {
            case .move: base[a] = Machine.operand(c, base, constants)
            case .loadNil: for register in a...c { base[register] = .nil }
            case .loadBoolean:
                base[a] = LuaValue(b != 0)
                next += c
            case .getUpvalue: base[a] = Function(body: closure).upvalues[c].pointee.location.pointee
            case .setUpvalue:
                Function(body: closure).upvalues[a].pointee.location.pointee = Machine.operand(c, base, constants)
            case .getGlobal:
                let name = constants[-1 - c]
                if let entry = state.pointee.globals.find(name.asString), !entry.pointee.value.isNil {
                    base[a] = entry.pointee.value
                } else {
                    pause(next)
                    throw undefinedGlobal(name)
                }
            case .setGlobal:
                pause(next)
                throw error("Attempt to modify a readonly table")

            // Tables.
            case .getField:
                let object = base[b]
                let key = constants[c]
                if object.isTable, let entry = object.asTable.find(key.asString), !entry.pointee.value.isNil {
                    base[a] = entry.pointee.value
                } else {
                    pause(next)
                    let value = try index(object, key)
                    base = stack + frame.pointee.base
                    base[a] = value
                }
            case .getIndex:
                let object = base[b]
                let key = Machine.operand(c, base, constants)
                weigh(key)
                if object.isTable, case let value = object.asTable[key], !value.isNil {
                    base[a] = value
                } else {
                    pause(next)
                    let value = try index(object, key)
                    base = stack + frame.pointee.base
                    base[a] = value
                }
            case .setField, .setIndex:
                let object = base[a]
                let key = Machine.operand(b, base, constants)
                let value = Machine.operand(c, base, constants)
                weigh(key)
                if object.isTable, object.asTable.setInPlace(key, value) { continue }
                pause(next)
                try setIndex(object, key, value)
                base = stack + frame.pointee.base
            case .newTable:
                pause(next)
                base[a] = LuaValue(heap.table(array: b, entries: c))
                try collectIfDue()
            case .setList:
                let count = b < 0 ? (stack + top) - (base + a + 1) : b
                base[a].asTable.setList(base + a + 1, count: count, first: c)
            case .getMethod:
                let object = base[b]
                let key = Machine.operand(c, base, constants)
                pause(next)
                let method = try index(object, key)
                base = stack + frame.pointee.base
                base[a + 1] = object
                base[a] = method

            // Operators.
            case .add:
                let (x, y) = (Machine.operand(b, base, constants), Machine.operand(c, base, constants))
                if x.isNumber, y.isNumber {
                    base[a] = LuaValue(calculated: x.asNumber + y.asNumber)
                    continue
                }
                pause(next)
                try calculate(.add, x, y, into: a)
                base = stack + frame.pointee.base
            case .subtract:
                let (x, y) = (Machine.operand(b, base, constants), Machine.operand(c, base, constants))
                if x.isNumber, y.isNumber {
                    base[a] = LuaValue(calculated: x.asNumber - y.asNumber)
                    continue
                }
                pause(next)
                try calculate(.subtract, x, y, into: a)
                base = stack + frame.pointee.base
            case .multiply:
                let (x, y) = (Machine.operand(b, base, constants), Machine.operand(c, base, constants))
                if x.isNumber, y.isNumber {
                    base[a] = LuaValue(calculated: x.asNumber * y.asNumber)
                    continue
                }
                pause(next)
                try calculate(.multiply, x, y, into: a)
                base = stack + frame.pointee.base
            case .divide, .modulo, .power:
                if instruction.opcode == .power { state.pointee.budget &-= Elementary.cost }
                let (x, y) = (Machine.operand(b, base, constants), Machine.operand(c, base, constants))
                if x.isNumber, y.isNumber {
                    base[a] = LuaValue(
                        calculated: Arithmetic.calculate(instruction.opcode, x.asNumber, y.asNumber)
                    )
                    continue
                }
                pause(next)
                try calculate(instruction.opcode, x, y, into: a)
                base = stack + frame.pointee.base
            case .negate:
                let x = base[c]
                if x.isNumber {
                    base[a] = LuaValue(calculated: -x.asNumber)
                    continue
                }
                pause(next)
                try calculate(.negate, x, x, into: a)
                base = stack + frame.pointee.base
            case .not: base[a] = LuaValue(!base[c].isTrue)
            case .length:
                let x = base[c]
                if x.isTable {
                    base[a] = LuaValue(x.asTable.length)
                } else if x.isString {
                    base[a] = LuaValue(x.asString.count)
                } else {
                    pause(next)
                    throw typeError("get length of", x, register: c)
                }
            case .concatenate:
                pause(next)
                try concatenate(b, c, into: a)
                try collectIfDue()
                base = stack + frame.pointee.base

            // Jumps.
            case .jump:
                if c < 0 {
                    state.pointee.budget &+= c
                    if state.pointee.budget < 0 {
                        pause(next)
                        throw exceeded(.instructions)
                    }
                }
                next += c
            case .test: if base[a].isTrue == (b != 0) { next += c }
            case .testCopy:
                let value = base[b >> 1]
                if value.isTrue == (b & 1 != 0) {
                    base[a] = value
                    next += c
                }
            case .equal:
                let (x, y) = (Machine.operand(b, base, constants), Machine.operand(c, base, constants))
                weigh(x)
                var isEqual = x == y
                if !isEqual, x.isTable, y.isTable {
                    pause(next)
                    isEqual = try equal(x.asTable, y.asTable)
                    base = stack + frame.pointee.base
                }
                next = isEqual == (a != 0) ? next + Int(next.pointee.c) + 1 : next + 1
            case .less:
                let (x, y) = (Machine.operand(b, base, constants), Machine.operand(c, base, constants))
                let isLess: Bool
                if x.isNumber, y.isNumber {
                    isLess = x.asNumber < y.asNumber
                } else {
                    pause(next)
                    isLess = try less(x, y)
                    base = stack + frame.pointee.base
                }
                next = isLess == (a != 0) ? next + Int(next.pointee.c) + 1 : next + 1
            case .lessOrEqual:
                let (x, y) = (Machine.operand(b, base, constants), Machine.operand(c, base, constants))
                let isLess: Bool
                if x.isNumber, y.isNumber {
                    isLess = x.asNumber <= y.asNumber
                } else {
                    pause(next)
                    isLess = try lessOrEqual(x, y)
                    base = stack + frame.pointee.base
                }
                next = isLess == (a != 0) ? next + Int(next.pointee.c) + 1 : next + 1

            // Calls.
            case .call:
                frame.pointee.next = next
                let place = (base - stack) + a
                if b >= 0 { top = place + 1 + b }
                let function = base[a]
                if function.isFunction, function.asFunction.isClosure {
                    try enter(function.asFunction.closure, at: place, wanted: instruction.c, isLast: false)
                    next = frame.pointee.next.unsafelyUnwrapped
                    closure = frame.pointee.closure.unsafelyUnwrapped
                    constants = closure.pointee.prototype.pointee.constants
                } else if try callOther(at: place, wanted: instruction.c) {
                    next = frame.pointee.next.unsafelyUnwrapped
                    closure = frame.pointee.closure.unsafelyUnwrapped
                    constants = closure.pointee.prototype.pointee.constants
                }
                base = stack + frame.pointee.base
            case .tailCall:
                frame.pointee.next = next
                let place = (base - stack) + a
                if b >= 0 { top = place + 1 + b }
                if try replace(at: place) {
                    next = frame.pointee.next.unsafelyUnwrapped
                    closure = frame.pointee.closure.unsafelyUnwrapped
                    constants = closure.pointee.prototype.pointee.constants
                }
                base = stack + frame.pointee.base
            case .return:
                let count = b >= 0 ? b : (stack + top) - (base + a)
                if leave(base + a, count) { return }
                base = stack + frame.pointee.base
                next = frame.pointee.next.unsafelyUnwrapped
                closure = frame.pointee.closure.unsafelyUnwrapped
                constants = closure.pointee.prototype.pointee.constants

            // Loops.
            case .prepareLoop:
                pause(next)
                try prepareLoop(base + a)
                next += c
            case .loop:
                let step = base[a + 2].asNumber
                let index = base[a].asNumber + step
                let limit = base[a + 1].asNumber
                guard step > 0 ? index <= limit : limit <= index else { continue }
                base[a] = LuaValue(calculated: index)
                base[a + 3] = LuaValue(calculated: index)
                state.pointee.budget &+= c
                if state.pointee.budget < 0 {
                    pause(next)
                    throw exceeded(.instructions)
                }
                next += c
            case .callIterator:
                frame.pointee.next = next
                let place = (base - stack) + a + 3
                base[a + 3] = base[a]
                base[a + 4] = base[a + 1]
                base[a + 5] = base[a + 2]
                top = place + 3
                if try callOther(at: place, wanted: instruction.c) {
                    next = frame.pointee.next.unsafelyUnwrapped
                    closure = frame.pointee.closure.unsafelyUnwrapped
                    constants = closure.pointee.prototype.pointee.constants
                }
                base = stack + frame.pointee.base
            case .loopIterator:
                let control = base[a + 3]
                if control.isNil { continue }
                base[a + 2] = control
                state.pointee.budget &+= c
                if state.pointee.budget < 0 {
                    pause(next)
                    throw exceeded(.instructions)
                }
                next += c

            // Functions.
            case .close: Coroutine(body: coroutine).closeUpvalues(from: (base - stack) + a)
            case .closure:
                pause(next)
                base[a] = makeClosure(closure.pointee.prototype.pointee.children[c])
                try collectIfDue()
            case .varargs:
                loadVarargs(into: a, c)
                base = stack + frame.pointee.base
            case .varargsTable:
                pause(next)
                base[a] = varargsTable()
                try collectIfDue()
            }
        }
    }
}
