extension Machine {
    // MARK: Metatables

    func metatable(of value: LuaValue) -> LuaTable? {
        if value.isTable { return value.asTable.metatable }
        return value.isString ? state.pointee.strings : nil
    }

    /// Nil if there is none.
    func metamethod(_ value: LuaValue, _ name: LuaString) -> LuaValue { metatable(of: value)?[name] ?? .nil }

    /// Calls a metamethod, or a function for a native one, and returns its first result.
    func call(
        _ method: LuaValue,
        _ a: LuaValue,
        _ b: LuaValue,
        fromNative isNative: Bool = false
    ) throws(LuaError) -> LuaValue {
        let place = top
        push(method)
        push(a)
        push(b)
        try call(at: place, results: 1, fromNative: isNative)
        top = place
        return stack[place]
    }

    // MARK: Tables

    /// The maximum length of a chain of metamethods that are tables.
    private static let chainMax = 100

    @inline(never)
    func index(_ value: LuaValue, _ key: LuaValue) throws(LuaError) -> LuaValue {
        let name = state.pointee.names.index
        var value = value
        for _ in 0..<Machine.chainMax {
            let handler: LuaValue
            if value.isTable {
                let table = value.asTable
                let found = table[key]
                if !found.isNil { return found }
                if table.body == state.pointee.globals.body { throw undefinedGlobal(key) }
                guard let metatable = table.metatable else { return .nil }
                handler = metatable[name]
                if handler.isNil { return .nil }
            } else {
                handler = metamethod(value, name)
                if handler.isNil { throw typeError("index", value) }
            }
            if handler.isFunction { return try call(handler, value, key) }
            value = handler
        }
        throw error("loop in gettable")
    }

    @inline(never)
    func undefinedGlobal(_ name: LuaValue) -> LuaError {
        guard let text = name.string?.text ?? name.number.map(NumberText.text) else {
            return error("Second argument to luaProtectedTableError must be a string or number")
        }
        return error("Script attempted to access nonexistent global variable '\(text)'")
    }

    @inline(never)
    func setIndex(_ value: LuaValue, _ key: LuaValue, _ new: LuaValue) throws(LuaError) {
        let name = state.pointee.names.newIndex
        var value = value
        for _ in 0..<Machine.chainMax {
            let handler: LuaValue
            if value.isTable {
                let table = value.asTable
                if table.isReadOnly { throw error("Attempt to modify a readonly table") }
                if let metatable = table.metatable, table[key].isNil {
                    handler = metatable[name]
                } else {
                    handler = .nil
                }
                if handler.isNil { return try set(table, key, new) }
            } else {
                handler = metamethod(value, name)
                if handler.isNil { throw typeError("index", value) }
            }
            if handler.isFunction {
                let place = top
                push(handler)
                push(value)
                push(key)
                push(new)
                try call(at: place, results: 0, fromNative: false)
                top = place
                return
            }
            value = handler
        }
        throw error("loop in settable")
    }

    /// Sets an element of a table that is not read-only, without metamethods.
    func set(_ table: LuaTable, _ key: LuaValue, _ value: LuaValue) throws(LuaError) {
        if key.isNil { throw error("table index is nil") }
        if key.isNumber, key.asNumber.isNaN { throw error("table index is NaN") }
        table.set(key, value)
        try collectIfDue()
    }

    // MARK: Arithmetic

    /// Calculates with strings that look like numbers, or by a metamethod.
    @inline(never)
    func calculate(_ opcode: Opcode, _ a: LuaValue, _ b: LuaValue, into register: Int) throws(LuaError) {
        let result: LuaValue
        if let x = Machine.number(a), let y = Machine.number(b) {
            result = LuaValue(Arithmetic.calculate(opcode, x, y))
        } else {
            let name = state.pointee.names.name(of: opcode)
            var method = metamethod(a, name)
            if method.isNil { method = metamethod(b, name) }
            if method.isNil { throw typeError("perform arithmetic on", Machine.number(a) == nil ? a : b) }
            result = try call(method, a, b)
        }
        stack[frame.pointee.base + register] = result
    }

    /// A number, or a string that looks like one.
    static func number(_ value: LuaValue) -> Double? {
        value.isNumber ? value.asNumber : value.string.flatMap { NumberText.number($0.buffer) }
    }

    // MARK: Concatenation

    /// Joins the values of some registers from the right to the left, as many as possible at a time.
    @inline(never)
    func concatenate(_ first: Int, _ last: Int, into register: Int) throws(LuaError) {
        let base = frame.pointee.base
        var right = last
        while right > first {
            let (a, b) = (stack[base + right - 1], stack[base + right])
            guard a.isString || a.isNumber, b.isString || b.isNumber else {
                let name = state.pointee.names.concatenate
                var method = metamethod(a, name)
                if method.isNil { method = metamethod(b, name) }
                if method.isNil { throw typeError("concatenate", a.isString || a.isNumber ? b : a) }
                let result = try call(method, a, b)
                right -= 1
                stack[base + right] = result
                continue
            }
            var left = right
            var count = length(at: base + right)
            while left > first, case let next = stack[base + left - 1], next.isString || next.isNumber {
                left -= 1
                count += length(at: base + left)
            }
            try reserve(count)
            try charge(count / 16)
            let joined = heap.string(count: count)
            var end = joined.start
            for place in left...right {
                let part = stack[base + place].asString
                end.update(from: part.start, count: part.count)
                end += part.count
            }
            stack[base + left] = LuaValue(joined)
            right = left
        }
        stack[base + register] = stack[base + first]
    }

    /// Returns the length of a string. A number becomes a string first.
    private func length(at place: Int) -> Int {
        if let number = stack[place].number { stack[place] = LuaValue(NumberText.string(number, in: heap)) }
        return stack[place].asString.count
    }

    // MARK: Comparison

    /// Compares two tables by their common `__eq` metamethod, if they have one.
    @inline(never)
    func equal(_ a: LuaTable, _ b: LuaTable) throws(LuaError) -> Bool {
        let method = commonMetamethod(LuaValue(a), LuaValue(b), state.pointee.names.equal)
        return method.isNil ? false : try call(method, LuaValue(a), LuaValue(b)).isTrue
    }

    private func commonMetamethod(_ a: LuaValue, _ b: LuaValue, _ name: LuaString) -> LuaValue {
        let method = metamethod(a, name)
        return method == metamethod(b, name) ? method : .nil
    }

    @inline(never)
    func less(_ a: LuaValue, _ b: LuaValue) throws(LuaError) -> Bool {
        if a.isNumber, b.isNumber { return a.asNumber < b.asNumber }
        if a.isString, b.isString {
            try charge(min(a.asString.count, b.asString.count) / 16)
            return a.asString < b.asString
        }
        let method = a.kind == b.kind ? commonMetamethod(a, b, state.pointee.names.less) : .nil
        if method.isNil { throw comparisonError(a, b) }
        return try call(method, a, b).isTrue
    }

    @inline(never)
    func lessOrEqual(_ a: LuaValue, _ b: LuaValue) throws(LuaError) -> Bool {
        if a.isString, b.isString { return try !less(b, a) }
        guard a.kind == b.kind else { throw comparisonError(a, b) }
        let method = commonMetamethod(a, b, state.pointee.names.lessOrEqual)
        if !method.isNil { return try call(method, a, b).isTrue }
        let opposite = commonMetamethod(b, a, state.pointee.names.less)
        if opposite.isNil { throw comparisonError(a, b) }
        return try !call(opposite, b, a).isTrue
    }

    private func comparisonError(_ a: LuaValue, _ b: LuaValue) -> LuaError {
        let (first, second) = (a.kind.name, b.kind.name)
        if first == second { return error("attempt to compare two \(first) values") }
        return error("attempt to compare \(first) with \(second)")
    }

    // MARK: Loops

    /// Checks the three numbers of a numeric loop. The first step goes to the initial value.
    @inline(never)
    func prepareLoop(_ registers: UnsafeMutablePointer<LuaValue>) throws(LuaError) {
        guard let initial = Machine.number(registers[0]) else { throw error("'for' initial value must be a number") }
        guard let limit = Machine.number(registers[1]) else { throw error("'for' limit must be a number") }
        guard let step = Machine.number(registers[2]) else { throw error("'for' step must be a number") }
        registers[0] = LuaValue(initial - step)
        registers[1] = LuaValue(limit)
        registers[2] = LuaValue(step)
    }

    // MARK: Text

    /// `tostring`, without the metamethod.
    func text(_ value: LuaValue) -> LuaString {
        switch value.kind {
        case .nil: heap.string("nil")
        case .boolean: heap.string(value.isTrue ? "true" : "false")
        case .number: NumberText.string(value.asNumber, in: heap)
        case .string: value.asString
        case .userdata: heap.string("userdata: (nil)")
        case .table, .function, .thread: heap.string("\(value.kind.name): \(name(of: value))")
        }
    }

    /// Where C prints an address, which would differ from replica to replica: a number that the object gets when it is
    /// first asked for.
    private func name(of value: LuaValue) -> String {
        let name = value.object.assumingMemoryBound(to: NamedObject.self)
        if name.pointee.name == 0 { name.pointee.name = heap.nextName() }
        let digits = String(name.pointee.name, radix: 16)
        return "0x" + String(repeating: "0", count: max(0, 12 - digits.count)) + digits
    }
}
