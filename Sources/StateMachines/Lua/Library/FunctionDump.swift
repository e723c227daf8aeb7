import Primitives

/// `string.dump`: the bytecode of a function, in this interpreter's own format. As in Redis, scripts can compare or
/// hash the result, but not load it. They can also store it, so a change of the bytecode needs a new feature level.
package enum FunctionDump {
    package static let module = LuaEnvironment.Module("string", ["dump": serialize])

    /// The signature of Lua 5.1, and a format number that is not the official one.
    private static let header: [UInt8] = Array("\u{1B}LuaQV".utf8)

    private static func serialize(_ call: LuaCall) throws(LuaError) {
        guard let function = call[0].function else { throw call.typeError(0, "function") }
        guard function.isClosure else { throw call.error("unable to dump given function") }
        var writer = ByteWriter(header)
        var remaining = [function.closure.pointee.prototype]
        while let body = remaining.popLast()?.pointee {
            write(body, to: &writer)
            remaining += UnsafeBufferPointer(start: body.children, count: body.owner.takeUnretainedValue().childCount)
        }
        try call.charge(writer.bytes.count)
        call.return(try call.string(writer.bytes))
    }

    private static func write(_ body: Prototype.Body, to writer: inout ByteWriter) {
        for number in [
            body.parameterCount, body.hasVarargs ? 1 : 0, body.upvalueCount, body.codeCount, body.constantCount,
        ] { writer.writeVarint(UInt64(number)) }
        for source in UnsafeBufferPointer(start: body.upvalues, count: body.upvalueCount) {
            writer.writeVarint(UInt64(source.index) << 1 | (source.isRegister ? 1 : 0))
        }
        for instruction in UnsafeBufferPointer(start: body.code, count: body.codeCount) {
            writer.write(instruction.opcode.rawValue)
            writer.write(instruction.a)
            writer.write(UInt16(bitPattern: instruction.b))
            writer.write(UInt32(bitPattern: instruction.c))
        }
        for constant in UnsafeBufferPointer(start: body.constants - body.constantCount, count: body.constantCount) {
            writer.write(constant.kind.rawValue)
            if let string = constant.string {
                writer.writeBytes(string.bytes)
            } else {
                writer.writeVarint(constant.number?.bitPattern ?? (constant.isTrue ? 1 : 0))
            }
        }
    }
}
