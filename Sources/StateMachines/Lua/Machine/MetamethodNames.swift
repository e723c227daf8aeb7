/// The keys of metatables, made once for all runs.
struct MetamethodNames {
    let index, newIndex, call, concatenate, equal, less, lessOrEqual, negate: LuaString
    let toString, metatable: LuaString
    /// Where tables have the message of a command's error.
    let error: LuaString
    /// What `type` returns, by `LuaValue.Kind`.
    let kinds: LuaTable
    private let arithmetic: (LuaString, LuaString, LuaString, LuaString, LuaString, LuaString)

    init(_ heap: Heap) {
        index = heap.string("__index")
        newIndex = heap.string("__newindex")
        call = heap.string("__call")
        concatenate = heap.string("__concat")
        equal = heap.string("__eq")
        less = heap.string("__lt")
        lessOrEqual = heap.string("__le")
        negate = heap.string("__unm")
        toString = heap.string("__tostring")
        metatable = heap.string("__metatable")
        error = heap.string("err")
        kinds = heap.table()
        for kind in LuaValue.Kind.allCases { kinds.append(LuaValue(heap.string(kind.name))) }
        arithmetic = (
            heap.string("__add"), heap.string("__sub"), heap.string("__mul"), heap.string("__div"),
            heap.string("__mod"), heap.string("__pow")
        )
    }

    func name(of opcode: Opcode) -> LuaString {
        switch opcode {
        case .add: arithmetic.0
        case .subtract: arithmetic.1
        case .multiply: arithmetic.2
        case .divide: arithmetic.3
        case .modulo: arithmetic.4
        case .power: arithmetic.5
        default: negate
        }
    }
}
