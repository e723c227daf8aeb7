/// The settings of `cjson`, or of a copy that `cjson.new` has made.
///
/// A script may change them as in Redis, but only for its own run: the next one begins with the defaults, so that its
/// result does not depend on what ran before.
struct JSONSettings {
    enum Setting: Int, CaseIterable {
        case convertsSparse = 1, sparseRatio, sparseSafe, encodeDepth, decodeDepth, encodesInvalid, decodesInvalid
        case keepsBuffer, precision

        var `default`: Int {
            switch self {
            case .convertsSparse, .encodesInvalid: 0
            case .sparseRatio: 2
            case .sparseSafe: 10
            case .encodeDepth, .decodeDepth: 1000
            case .decodesInvalid, .keepsBuffer: 1
            case .precision: 14
            }
        }
    }

    /// Has the number of each setting that was changed. Nil: none was.
    private var table: LuaTable?

    /// A sentinel that precedes the table among the values that a run keeps. Scripts and hosts have no such value.
    private static let mark = LuaValue(userdata: .max)

    init(_ call: LuaCall) {
        if let table = call.kept.table {
            self.table = table
            return
        }
        let kept = call.machine.state.pointee.kept
        if let first = kept.first, first == JSONSettings.mark { table = kept[1].table }
    }

    subscript(setting: Setting) -> Int { table?[setting.rawValue].number.map { Int($0) } ?? setting.default }

    mutating func set(_ setting: Setting, _ value: Int, _ call: LuaCall) throws(LuaError) {
        if table == nil {
            let new = try JSONSettings.new(call)
            call.machine.state.pointee.kept.insert(contentsOf: [JSONSettings.mark, LuaValue(new)], at: 0)
            table = new
        }
        table?[setting.rawValue] = LuaValue(value)
    }

    /// Returns a table with all defaults.
    static func new(_ call: LuaCall) throws(LuaError) -> LuaTable {
        let table = try call.table(array: Setting.allCases.count)
        for setting in Setting.allCases { table.append(LuaValue(setting.default)) }
        return table
    }
}
