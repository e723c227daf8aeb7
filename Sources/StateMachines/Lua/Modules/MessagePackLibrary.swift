/// `cmsgpack`: values as MessagePack.
package enum MessagePackLibrary {
    package static let module = LuaEnvironment.Module(
        "cmsgpack",
        [
            "pack": pack,
            "unpack": { call throws(LuaError) in try unpack(call, limit: 0, offset: 0) },
            "unpack_limit": { call throws(LuaError) in
                try unpack(call, limit: try call.integer(1), offset: try call.integer(2, default: 0))
            },
            "unpack_one": { call throws(LuaError) in
                try unpack(call, limit: 1, offset: try call.integer(1, default: 0))
            },
        ],
        constants: [
            "_COPYRIGHT": .string("Copyright (C) 2012, Salvatore Sanfilippo"),
            "_DESCRIPTION": .string("MessagePack C implementation for Lua"),
            "_NAME": .string("cmsgpack"),
            "_VERSION": .string("lua-cmsgpack 0.4.0"),
        ]
    )

    private static func pack(_ call: LuaCall) throws(LuaError) {
        guard call.count > 0 else { throw call.argumentError(-1, "MessagePack pack needs input.") }
        guard StackLimit.hasSpace(for: call.count, behind: call.count) else {
            throw call.argumentError(-1, "Too many arguments for MessagePack pack.")
        }
        var writer = MessagePackWriter(call)
        for index in 0..<call.count { try writer.write(call[index]) }
        call.return(try call.string(writer.result))
    }

    /// Returns the values from `offset` on. With a limit or an offset, the position after them comes first, which is -1
    /// at the end.
    private static func unpack(_ call: LuaCall, limit: Int, offset: Int) throws(LuaError) {
        let data = try call.string(0).buffer
        guard offset >= 0, limit >= 0 else {
            // Redis's message shows the input's length in place of the limit.
            let (offset, length) = (Int32(truncatingIfNeeded: offset), Int32(truncatingIfNeeded: data.count))
            throw call.error("Invalid request to unpack with offset of \(offset) and limit of \(length).")
        }
        guard offset <= data.count else {
            let offset = Int32(truncatingIfNeeded: offset)
            throw call.error("Start offset \(offset) greater than input length \(data.count).")
        }
        let isPart = limit > 0 || offset > 0
        var reader = MessagePackReader(call, data, from: offset)
        var values: [LuaValue] = []
        while !reader.isAtEnd, !isPart || values.count < limit { values.append(try reader.value(behind: values.count)) }
        if isPart { call.return(LuaValue(reader.isAtEnd ? -1 : reader.position)) }
        for value in values { call.return(value) }
    }
}
