/// The global functions that Redis exposes to scripts. There is none for files, for output, or for environments.
enum BaseLibrary {
    static let module = LuaEnvironment.Module(
        "_G",
        [
            "assert": assert,
            "collectgarbage": collectGarbage,
            "error": error,
            "gcinfo": { call throws(LuaError) in call.return(LuaValue(0), LuaValue(0)) },
            "getmetatable": getMetatable,
            "ipairs": ipairs,
            "load": load,
            "loadstring": loadString,
            "next": next,
            "pairs": pairs,
            "pcall": protectedCall,
            "rawequal": { call throws(LuaError) in
                call.return(LuaValue(try call.value(0) == call.value(1)))
            },
            "rawget": { call throws(LuaError) in call.return(try call.table(0)[try call.value(1)]) },
            "rawset": rawSet,
            "select": select,
            "setmetatable": setMetatable,
            "tonumber": toNumber,
            "tostring": toString,
            "type": { call throws(LuaError) in
                call.return(call.machine.state.pointee.names.kinds[Int(try call.value(0).kind.rawValue) + 1])
            },
            "unpack": unpack,
            "xpcall": protectedCallWithHandler,
        ]
    )

    // MARK: Errors

    private static func assert(_ call: LuaCall) throws(LuaError) {
        guard try call.value(0).isTrue else {
            throw call.error(call.count > 1 ? try call.string(1).text : "assertion failed!")
        }
        for index in 0..<call.count { call.return(call[index]) }
    }

    private static func error(_ call: LuaCall) throws(LuaError) {
        let level = try call.integer(1, default: 1)
        guard level > 0, call[0].isString || call[0].isNumber else { throw call.error(call[0]) }
        let position = Array(call.machine.position(level: level).utf8)
        throw call.error(try call.string(position + call.string(0).bytes))
    }

    private static func protectedCall(_ call: LuaCall) throws(LuaError) {
        // Without a function, Redis calls the value that it will return.
        try protect(call, call.count == 0 ? .true : call[0], arguments: 1..<max(1, call.count), handler: nil)
    }

    private static func protectedCallWithHandler(_ call: LuaCall) throws(LuaError) {
        let handler = try call.value(1)
        try protect(call, call[0], arguments: 2..<2, handler: handler)
    }

    private static func protect(
        _ call: LuaCall,
        _ function: LuaValue,
        arguments: Range<Int>,
        handler: LuaValue?
    ) throws(LuaError) {
        let machine = call.machine
        let mark = machine.mark
        do throws(LuaError) {
            call.return(.true)
            let place = machine.top
            machine.push(function)
            for index in arguments { machine.push(call[index]) }
            try machine.call(at: place, results: -1)
        } catch {
            // Limits hold for the whole run.
            guard error.cause == .script else { throw error }
            machine.restore(mark)
            call.return(.false)
            if let handler { try handle(call, error, by: handler) } else { try returnError(call, error.value) }
        }
    }

    /// The errors of Redis's commands are tables with the message in `err`, of which its `pcall` returns the message.
    /// For other tables, it returns what they have there, too.
    private static func returnError(_ call: LuaCall, _ value: LuaValue) throws(LuaError) {
        call.return(value)
        guard value.isTable else { return }
        let message = try call.machine.index(value, LuaValue(call.machine.state.pointee.names.error))
        if message.isString || message.isNumber { call.machine.top -= 1 }
        call.return(message)
    }

    private static func handle(_ call: LuaCall, _ error: LuaError, by handler: LuaValue) throws(LuaError) {
        let machine = call.machine
        let place = machine.top
        let mark = machine.mark
        do throws(LuaError) {
            machine.push(handler)
            machine.push(error.value)
            try machine.call(at: place, results: 1)
            machine.top = place + 1
        } catch {
            guard error.cause == .script else { throw error }
            machine.restore(mark)
            call.return(try call.string("error in error handling"))
        }
    }

    // MARK: Tables

    private static func getMetatable(_ call: LuaCall) throws(LuaError) {
        guard let metatable = call.machine.metatable(of: try call.value(0)) else { return call.return(.nil) }
        let hidden = metatable[call.machine.state.pointee.names.metatable]
        call.return(hidden.isNil ? LuaValue(metatable) : hidden)
    }

    private static func setMetatable(_ call: LuaCall) throws(LuaError) {
        let table = try call.table(0)
        guard call.count > 1, call[1].isNil || call[1].isTable else {
            throw call.argumentError(1, "nil or table expected")
        }
        if let old = table.metatable, !old[call.machine.state.pointee.names.metatable].isNil {
            throw call.error("cannot change a protected metatable")
        }
        if table.isReadOnly { throw call.plainError("Attempt to modify a readonly table") }
        table.metatable = call[1].table
        call.return(call[0])
    }

    private static func rawSet(_ call: LuaCall) throws(LuaError) {
        let table = try call.writableTable(0)
        _ = try call.value(1)
        _ = try call.value(2)
        try call.machine.set(table, call[1], call[2])
        call.return(call[0])
    }

    static func next(_ call: LuaCall) throws(LuaError) {
        let table = try call.table(0)
        guard let place = table.place(after: call[1]) else { throw call.plainError("invalid key to 'next'") }
        guard let (key, value, found) = table.next(from: place) else { return call.return(.nil) }
        // Removed entries are skipped one by one.
        try call.charge((found - place) / 4)
        call.return(key)
        call.return(value)
    }

    private static func pairs(_ call: LuaCall) throws(LuaError) {
        _ = try call.table(0)
        call.return(call.machine.state.pointee.next)
        call.return(call[0])
        call.return(.nil)
    }

    private static func ipairs(_ call: LuaCall) throws(LuaError) {
        _ = try call.table(0)
        call.return(call.machine.state.pointee.nextIndex)
        call.return(call[0])
        call.return(LuaValue(0))
    }

    /// The iterator of `ipairs`.
    static func nextIndex(_ call: LuaCall) throws(LuaError) {
        let index = try call.integer(1) + 1
        let value = try call.table(0)[index]
        if value.isNil { return call.return(.nil) }
        call.return(LuaValue(index))
        call.return(value)
    }

    // MARK: Values

    private static func select(_ call: LuaCall) throws(LuaError) {
        if let string = call[0].string, string.buffer.first == UInt8(ascii: "#") {
            return call.return(LuaValue(call.count - 1))
        }
        var index = try call.integer(0)
        if index < 0 { index += call.count }
        guard index >= 1 else { throw call.argumentError(0, "index out of range") }
        try call.charge(max(0, call.count - index) / 4)
        while index < call.count {
            call.return(call[index])
            index += 1
        }
    }

    /// As many values as Lua takes on its stack at a time.
    private static let unpackMax = 8000

    private static func unpack(_ call: LuaCall) throws(LuaError) {
        let table = try call.table(0)
        let first = try call.integer(1, default: 1)
        let last = try call.integer(2, default: table.length)
        guard first <= last else { return }
        guard last - first < unpackMax else { throw call.error("too many results to unpack") }
        try call.charge((last - first) / 4)
        for index in first...last { call.return(table[index]) }
    }

    private static func toNumber(_ call: LuaCall) throws(LuaError) {
        let base = try call.integer(1, default: 10)
        if base == 10 {
            let value = try call.value(0)
            return call.return(Machine.number(value).map { LuaValue($0) } ?? .nil)
        }
        let string = try call.string(0)
        guard base >= 2, base <= 36 else { throw call.argumentError(1, "base out of range") }
        call.return(number(string.buffer, base: UInt64(base)).map { LuaValue($0) } ?? .nil)
    }

    /// Like C's `strtoul`: a minus sign negates modulo 2^64, and what is too large becomes the largest number.
    private static func number(_ text: UnsafeBufferPointer<UInt8>, base: UInt64) -> Double? {
        var rest = text[...].prefix { $0 != 0 }.drop(while: NumberText.isBlank)
        let isNegative = rest.first == UInt8(ascii: "-")
        if isNegative || rest.first == UInt8(ascii: "+") { rest.removeFirst() }
        if base == 16, rest.count > 2, rest.first == 48, rest[rest.startIndex + 1] | 32 == UInt8(ascii: "x") {
            rest.removeFirst(2)
        }
        var value: UInt64 = 0
        var count = 0
        var isTooLarge = false
        while let byte = rest.first {
            let digit = Lexer.isDigit(byte) ? UInt64(byte - 48) : byte | 32 >= 97 ? UInt64(byte | 32) - 87 : base
            guard digit < base else { break }
            let (product, overflow) = value.multipliedReportingOverflow(by: base)
            let (sum, carry) = product.addingReportingOverflow(digit)
            isTooLarge = isTooLarge || overflow || carry
            value = sum
            count += 1
            rest.removeFirst()
        }
        guard count > 0, rest.allSatisfy(NumberText.isBlank) else { return nil }
        return Double(isTooLarge ? .max : isNegative ? 0 &- value : value)
    }

    private static func toString(_ call: LuaCall) throws(LuaError) {
        let value = try call.value(0)
        let method = call.machine.metamethod(value, call.machine.state.pointee.names.toString)
        if method.isNil { return call.return(LuaValue(call.machine.text(value))) }
        call.return(try call.call(method, value))
    }

    // MARK: Code

    /// Nothing that scripts can see depends on it: the heap collects when it has to.
    private static func collectGarbage(_ call: LuaCall) throws(LuaError) {
        let option = call[0].isNil ? "collect" : try call.string(0).text
        guard ["collect", "count", "restart", "setpause", "setstepmul", "step", "stop"].contains(option) else {
            throw call.argumentError(0, "invalid option '\(option)'")
        }
        call.return(option == "step" ? .true : LuaValue(0))
    }

    private static func loadString(_ call: LuaCall) throws(LuaError) {
        let source = try call.string(0)
        try compile(call, source.bytes, name: call[1].isNil ? source : call.string(1))
    }

    /// Reads the source from a function, piece by piece.
    private static func load(_ call: LuaCall) throws(LuaError) {
        guard call[0].isFunction else { throw call.typeError(0, "function") }
        var source: [UInt8] = []
        while case let piece = try call.call(call[0]), !piece.isNil {
            guard let string = piece.isNumber ? call.machine.text(piece) : piece.string else {
                call.return(.nil)
                return call.return(try call.string("reader function must return a string"))
            }
            if string.count == 0 { break }
            try call.reserve(source.count + string.count)
            source += string.buffer
        }
        let name = call[1].isNil ? call.machine.heap.string("=(load)") : try call.string(1)
        try compile(call, source, name: name)
    }

    private static func compile(_ call: LuaCall, _ source: [UInt8], name: LuaString) throws(LuaError) {
        // The compiler needs most of a small thread's stack.
        if call.machine.state.pointee.nativeDepth > 50 { throw call.error("C stack overflow") }
        // Code takes more memory than its source, and stays until the end of the run.
        try call.reserve(source.count * 16 + 1024)
        try call.charge(source.count * 16 + 1000)
        do throws(LuaSyntaxError) {
            // Precompiled code begins with this byte. It is rejected because it cannot be verified.
            if source.first == 27 { throw LuaSyntaxError(message: "bad binary chunk") }
            let script = try LuaScript(source, name: ChunkName.text(name.bytes))
            call.machine.state.pointee.scripts.append(script)
            call.machine.heap.body.pointee.limit -= script.byteEstimate
            call.return(LuaValue(Function.closure(script.main.body, in: call.machine.heap)))
        } catch {
            call.return(.nil)
            call.return(try call.string(error.message))
        }
    }
}

/// How error messages abbreviate a chunk whose name is its source.
enum ChunkName {
    private static let lengthMax = 80

    static func text(_ name: [UInt8]) -> String {
        if name.first == UInt8(ascii: "=") || name.first == UInt8(ascii: "@") {
            return String(decoding: name.dropFirst().prefix(lengthMax - 1), as: UTF8.self)
        }
        let line = name.prefix { $0 != 10 && $0 != 13 }
        // Leaves space for the quotes, the brackets and three dots.
        let shown = line.prefix(lengthMax - 17)
        let dots = shown.count < name.count ? "..." : ""
        return "[string \"\(String(decoding: shown, as: UTF8.self))\(dots)\"]"
    }
}
