/// The globals of all runs: the standard library and the modules of the host. Scripts cannot change them.
///
/// Making one takes some microseconds; a process makes one for each set of modules, and shares it.
// Nothing in it changes after `init`.
package final class LuaEnvironment: @unchecked Sendable {
    /// A global table, such as `redis`, or with the name `_G` some globals.
    package struct Module {
        package enum Constant: Sendable {
            case number(Double)
            case string(String)
            case boolean(Bool)
            /// See `LuaValue.init(userdata:)`.
            case userdata(UInt32)
        }

        let name: String
        let functions: KeyValuePairs<String, LuaNative>
        let constants: KeyValuePairs<String, Constant>

        package init(
            _ name: String,
            _ functions: KeyValuePairs<String, LuaNative>,
            constants: KeyValuePairs<String, Constant> = [:]
        ) {
            self.name = name
            self.functions = functions
            self.constants = constants
        }
    }

    private let heap = Heap(for: .environment)
    /// Excludes the per-run globals.
    let globals: LuaTable
    let strings: LuaTable
    let names: MetamethodNames
    /// What `pairs` and `ipairs` return.
    let next: LuaValue
    let nextIndex: LuaValue
    /// What `getmetatable(_G)` returns: an empty, read-only table, or nil.
    let globalsMetatable: LuaTable?

    package init(_ modules: [Module] = [], globalsHaveMetatable: Bool = false) {
        globalsMetatable = globalsHaveMetatable ? heap.table() : nil
        globals = heap.table()
        names = MetamethodNames(heap)
        let standard = [
            BaseLibrary.module, StringLibrary.module, TableLibrary.module, MathLibrary.module, CoroutineLibrary.module,
        ]
        for module in standard + modules { LuaEnvironment.add(module, to: globals, heap) }
        strings = heap.table()
        strings[LuaValue(heap.string("__index"))] = globals[heap.string("string")]
        globals[LuaValue(heap.string("_VERSION"))] = LuaValue(heap.string("Lua 5.1"))
        next = globals[heap.string("next")]
        nextIndex = LuaValue(Function.native(BaseLibrary.nextIndex, in: heap))
        heap.freeze()
    }

    deinit { heap.destroy() }

    private static func add(_ module: Module, to globals: LuaTable, _ heap: Heap) {
        let name = heap.string(module.name)
        let table = module.name == "_G" ? globals : globals[name].table ?? heap.table()
        for (key, function) in module.functions {
            table[LuaValue(heap.string(key))] = LuaValue(Function.native(function, in: heap))
        }
        for (key, constant) in module.constants {
            let value =
                switch constant {
                case .number(let number): LuaValue(number)
                case .string(let text): LuaValue(heap.string(text))
                case .boolean(let condition): LuaValue(condition)
                case .userdata(let number): LuaValue(userdata: number)
                }
            table[LuaValue(heap.string(key))] = value
        }
        if module.name != "_G" { globals[LuaValue(name)] = LuaValue(table) }
    }
}
