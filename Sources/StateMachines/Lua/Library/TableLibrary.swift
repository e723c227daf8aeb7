/// `table`. The functions do not use metamethods, except for comparisons.
enum TableLibrary {
    static let module = LuaEnvironment.Module(
        "table",
        [
            "concat": concatenate,
            "foreach": forEach,
            "foreachi": forEachIndex,
            "getn": { call throws(LuaError) in call.return(LuaValue(try call.table(0).length)) },
            "insert": insert,
            "maxn": largestIndex,
            "remove": remove,
            "setn": { call throws(LuaError) in
                _ = try call.table(0)
                throw call.error("'setn' is obsolete")
            },
            "sort": sort,
        ]
    )

    private static func concatenate(_ call: LuaCall) throws(LuaError) {
        let table = try call.table(0)
        let separator = call[1].isNil ? nil : try call.string(1)
        let first = try call.integer(2, default: 1)
        let last = try call.integer(3, default: table.length)
        var result: [UInt8] = []
        var index = first
        while index <= last {
            let value = table[index]
            if let string = value.string {
                result += string.buffer
            } else if let number = value.number {
                result += NumberText.bytes(number)
            } else {
                throw call.error(
                    "invalid value (\(value.kind.name)) at index \(index) in table for 'concat'"
                )
            }
            if index < last, let separator { result += separator.buffer }
            try call.charge(2)
            try call.reserve(result.count)
            index += 1
        }
        call.return(try call.string(result))
    }

    private static func insert(_ call: LuaCall) throws(LuaError) {
        let table = try call.writableTable(0)
        let end = table.length + 1
        switch call.count {
        case 2: try call.machine.set(table, LuaValue(end), call[1])
        case 3:
            let place = try call.integer(1)
            var index = max(end, place)
            try call.charge(max(0, index - place))
            while index > place {
                table[index] = table[index - 1]
                index -= 1
            }
            try call.machine.set(table, LuaValue(place), call[2])
        default: throw call.error("wrong number of arguments to 'insert'")
        }
    }

    private static func remove(_ call: LuaCall) throws(LuaError) {
        let table = try call.writableTable(0)
        let count = table.length
        var place = try call.integer(1, default: count)
        guard place >= 1, place <= count else { return }
        call.return(table[place])
        try call.charge(count - place)
        while place < count {
            table[place] = table[place + 1]
            place += 1
        }
        table[count] = .nil
    }

    private static func largestIndex(_ call: LuaCall) throws(LuaError) {
        var largest = 0.0
        var count = 0
        try call.table(0).forEach { key, _ in
            if let number = key.number { largest = max(largest, number) }
            count += 1
            return true
        }
        try call.charge(count)
        call.return(LuaValue(largest))
    }

    private static func forEach(_ call: LuaCall) throws(LuaError) {
        let table = try call.table(0)
        guard call[1].isFunction else { throw call.typeError(1, "function") }
        // The function may remove the key, which must not be collected.
        let machine = call.machine
        let kept = machine.top
        var key = LuaValue.nil
        while true {
            machine.top = kept
            guard let place = table.place(after: key) else { throw call.plainError("invalid key to 'next'") }
            guard let (next, value, _) = table.next(from: place) else { return }
            machine.push(next)
            let result = try call.call(call[1], next, value)
            if !result.isNil {
                machine.top = kept
                return call.return(result)
            }
            key = next
        }
    }

    private static func forEachIndex(_ call: LuaCall) throws(LuaError) {
        let table = try call.table(0)
        guard call[1].isFunction else { throw call.typeError(1, "function") }
        let count = table.length
        var index = 1
        while index <= count {
            let result = try call.call(call[1], LuaValue(index), table[index])
            if !result.isNil { return call.return(result) }
            index += 1
        }
    }

    private static func sort(_ call: LuaCall) throws(LuaError) {
        let table = try call.writableTable(0)
        if !call[1].isNil, !call[1].isFunction { throw call.typeError(1, "function") }
        var sorter = TableSorter(call, table)
        try sorter.sort(1, table.length)
    }
}
