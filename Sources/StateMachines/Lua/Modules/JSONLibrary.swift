/// `cjson`: values as JSON.
package enum JSONLibrary {
    package static let module = LuaEnvironment.Module(
        name,
        functions,
        constants: ["_NAME": .string(name), "_VERSION": .string(version), "null": .userdata(0)]
    )

    private static let name = "cjson"
    private static let version = "2.1.0"

    private static let functions: KeyValuePairs<String, LuaNative> = [
        "decode": decode,
        "decode_invalid_numbers": { call throws(LuaError) in
            try setChoice(call, .decodesInvalid, ["off", "on"])
        },
        "decode_max_depth": { call throws(LuaError) in try setDepth(call, .decodeDepth) },
        "encode": encode,
        "encode_invalid_numbers": { call throws(LuaError) in
            try setChoice(call, .encodesInvalid, ["off", "on", "null"])
        },
        "encode_keep_buffer": { call throws(LuaError) in try setChoice(call, .keepsBuffer, ["off", "on"]) },
        "encode_max_depth": { call throws(LuaError) in try setDepth(call, .encodeDepth) },
        "encode_number_precision": { call throws(LuaError) in
            try checkCount(call, 1)
            try setInteger(call, 0, .precision, 1...14)
        },
        "encode_sparse_array": { call throws(LuaError) in
            try checkCount(call, 3)
            try setChoice(call, .convertsSparse, ["off", "on"], of: 3)
            try setInteger(call, 1, .sparseRatio, 0...Int(Int32.max))
            try setInteger(call, 2, .sparseSafe, 0...Int(Int32.max))
        },
        "new": new,
    ]

    private static func encode(_ call: LuaCall) throws(LuaError) {
        guard call.count == 1 else { throw call.argumentError(0, "expected 1 argument") }
        var writer = CJSONWriter(call)
        try writer.write(call[0])
        call.return(try call.string(writer.result))
    }

    private static func decode(_ call: LuaCall) throws(LuaError) {
        guard call.count == 1 else { throw call.argumentError(0, "expected 1 argument") }
        let text = try call.string(0).buffer
        if text.count >= 2, text[0] == 0 || text[1] == 0 {
            throw call.error("JSON parser does not support UTF-16 or UTF-32")
        }
        var reader = CJSONReader(call, text)
        call.return(try reader.read())
    }

    /// Returns another `cjson`, whose settings are its own.
    private static func new(_ call: LuaCall) throws(LuaError) {
        try call.charge(100)
        let settings = LuaValue(try JSONSettings.new(call))
        let table = try call.table(entries: functions.count + 3)
        for (name, function) in functions {
            table[try call.string(name)] = LuaValue(Function.native(function, keeping: settings, in: call.machine.heap))
        }
        table[try call.string("null")] = LuaValue(userdata: 0)
        table[try call.string("_NAME")] = try call.string(name)
        table[try call.string("_VERSION")] = try call.string(version)
        call.return(LuaValue(table))
    }

    // MARK: Settings

    // Each function changes a setting if it gets a value, and returns the resulting value.

    private static func checkCount(_ call: LuaCall, _ count: Int) throws(LuaError) {
        if call.count > count { throw call.argumentError(count, "found too many arguments") }
    }

    private static func setDepth(_ call: LuaCall, _ setting: JSONSettings.Setting) throws(LuaError) {
        try checkCount(call, 1)
        try setInteger(call, 0, setting, 1...Int(Int32.max))
    }

    private static func setInteger(
        _ call: LuaCall,
        _ index: Int,
        _ setting: JSONSettings.Setting,
        _ range: ClosedRange<Int>
    ) throws(LuaError) {
        var settings = JSONSettings(call)
        if !call[index].isNil {
            let value = Int(Int32(truncatingIfNeeded: try call.integer(index)))
            guard range.contains(value) else {
                // Redis always blames the first argument.
                throw call.argumentError(0, "expected integer between \(range.lowerBound) and \(range.upperBound)")
            }
            try settings.set(setting, value, call)
        }
        call.return(LuaValue(settings[setting]))
    }

    private static func setChoice(
        _ call: LuaCall,
        _ setting: JSONSettings.Setting,
        _ choices: [String],
        of count: Int = 1
    ) throws(LuaError) {
        try checkCount(call, count)
        var settings = JSONSettings(call)
        if let isOn = call[0].boolean {
            try settings.set(setting, isOn ? 1 : 0, call)
        } else if !call[0].isNil {
            let name = try call.string(0).text
            guard let choice = choices.firstIndex(of: name) else {
                throw call.argumentError(0, "invalid option '\(name)'")
            }
            try settings.set(setting, choice, call)
        }
        let value = settings[setting]
        call.return(value > 1 ? try call.string(choices[value]) : LuaValue(value == 1))
    }
}
