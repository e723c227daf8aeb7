/// A function in Swift that scripts call. It reads its arguments from the call, and gives its results to `return`.
///
/// The heap does not free anything while the function runs, unless it calls back into the script: then only what the
/// script can reach, the arguments, and what was given to `return` or `keep` stay valid.
package typealias LuaNative = @Sendable (LuaCall) throws(LuaError) -> Void

/// One call of a native function: its arguments, its results, and what it may ask of the interpreter.
package struct LuaCall {
    let machine: Machine
    /// The slot of the first argument in the stack.
    let first: Int
    /// The number of arguments that were given.
    package let count: Int

    /// What the host gave to the run, such as a pointer to its state.
    package var host: UnsafeMutableRawPointer? { machine.state.pointee.host }

    /// The value that the function captured when it was created.
    var kept: LuaValue { machine.stack[first - 1].asFunction.native.pointee.kept }

    // MARK: Arguments

    /// Nil for arguments that are missing. The first one has the index 0.
    @inline(__always)
    package subscript(_ index: Int) -> LuaValue {
        index < count ? machine.stack[first + index] : .nil
    }

    /// A string, or a number as its text. Throws the usual error for others, as the functions below do.
    @inline(__always)
    package func string(_ index: Int) throws(LuaError) -> LuaString {
        if let string = self[index].string { return string }
        return try convertedString(index)
    }

    private func convertedString(_ index: Int) throws(LuaError) -> LuaString {
        guard let number = self[index].number else { throw typeError(index, "string") }
        let string = NumberText.string(number, in: machine.heap)
        machine.stack[first + index] = LuaValue(string)
        return string
    }

    /// A number, or a string that looks like one.
    @inline(__always)
    package func number(_ index: Int) throws(LuaError) -> Double {
        if let number = self[index].number { return number }
        guard let string = self[index].string, let number = NumberText.number(string.buffer) else {
            throw typeError(index, "number")
        }
        return number
    }

    /// A number truncated to an integer, or 0 for NaN. It is clamped to ±2^60, so that adding a few cannot overflow.
    package func integer(_ index: Int) throws(LuaError) -> Int { LuaCall.integer(try number(index)) }

    package func integer(_ index: Int, default value: Int) throws(LuaError) -> Int {
        self[index].isNil ? value : try integer(index)
    }

    static func integer(_ number: Double) -> Int {
        if number.isNaN { return 0 }
        return number >= 0x1p60 ? 1 << 60 : number <= -0x1p60 ? -(1 << 60) : Int(number)
    }

    package func table(_ index: Int) throws(LuaError) -> LuaTable {
        guard let table = self[index].table else { throw typeError(index, "table") }
        return table
    }

    /// A table that the function may change.
    package func writableTable(_ index: Int) throws(LuaError) -> LuaTable {
        let table = try table(index)
        if table.isReadOnly { throw plainError("Attempt to modify a readonly table") }
        return table
    }

    /// Any value, which may be nil but must be given.
    package func value(_ index: Int) throws(LuaError) -> LuaValue {
        guard index < count else { throw argumentError(index, "value expected") }
        return self[index]
    }

    // MARK: Results

    /// Appends a result.
    @inline(__always)
    package func `return`(_ value: LuaValue) { machine.push(value) }

    package func `return`(_ values: LuaValue...) { for value in values { machine.push(value) } }

    /// Returns a new string. Fails if the run has no bytes left for it.
    package func string(_ bytes: [UInt8]) throws(LuaError) -> LuaValue {
        try charge(bytes.count / 16)
        try reserve(bytes.count)
        return LuaValue(machine.heap.string(bytes))
    }

    package func string(_ bytes: UnsafeBufferPointer<UInt8>) throws(LuaError) -> LuaValue {
        try charge(bytes.count / 16)
        try reserve(bytes.count)
        return LuaValue(machine.heap.string(bytes))
    }

    package func string(_ text: String) throws(LuaError) -> LuaValue { try string(Array(text.utf8)) }

    /// Returns a new table with space for values at 1, 2, 3 … and for other entries.
    package func table(array: Int = 0, entries: Int = 0) throws(LuaError) -> LuaTable {
        try reserve(array * 8 + entries * 24)
        return machine.heap.table(array: array, entries: entries)
    }

    /// Keeps a value alive until the end of the run, even if the script drops it.
    package func keep(_ value: LuaValue) { machine.state.pointee.kept.append(value) }

    // MARK: Limits

    /// Charges work against the instruction limit.
    @inline(__always)
    package func charge(_ instructions: Int) throws(LuaError) { try machine.charge(instructions) }

    /// Instructions that the run has counted so far.
    package var usedInstructions: Int { machine.state.pointee.limits.instructions - machine.state.pointee.budget }

    /// Fails unless the run may use this many more bytes. Call it before a large buffer is allocated.
    @inline(__always)
    package func reserve(_ bytes: Int) throws(LuaError) { try machine.reserve(bytes) }

    // MARK: Errors

    /// An error with the position of the caller in front.
    package func error(_ text: String) -> LuaError { machine.error(text, level: 1) }

    /// An error without a position.
    package func plainError(_ text: String) -> LuaError { error(LuaValue(machine.heap.string(text))) }

    /// An error with any value, as it is.
    package func error(_ value: LuaValue) -> LuaError { LuaError(value, line: machine.currentLine) }

    /// `bad argument #1 to 'f' (…)`.
    package func argumentError(_ index: Int, _ text: String) -> LuaError {
        let (name, isMethod) = machine.nameOfNative()
        guard isMethod else { return error("bad argument #\(index + 1) to '\(name)' (\(text))") }
        // The object before the colon is not counted.
        if index == 0 { return error("calling '\(name)' on bad self (\(text))") }
        return error("bad argument #\(index) to '\(name)' (\(text))")
    }

    /// `bad argument #1 to 'f' (string expected, got nil)`.
    package func typeError(_ index: Int, _ expected: String) -> LuaError {
        argumentError(index, "\(expected) expected, got \(index < count ? self[index].kind.name : "no value")")
    }

    // MARK: Calling back

    /// Calls a function of the script, or whatever else it can call, and returns its first result.
    package func call(_ function: LuaValue, _ arguments: LuaValue...) throws(LuaError) -> LuaValue {
        let place = machine.top
        machine.push(function)
        for argument in arguments { machine.push(argument) }
        try machine.call(at: place, results: 1)
        let result = machine.stack[place]
        machine.top = place
        return result
    }
}
