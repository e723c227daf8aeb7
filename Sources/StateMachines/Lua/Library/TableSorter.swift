/// Sorts a table by the same comparisons and swaps as Lua 5.1, so that equal elements, and those sorted by an
/// inconsistent comparator, end up where they do in Redis.
struct TableSorter {
    private let call: LuaCall
    private let table: LuaTable
    private let function: LuaValue
    private let hasFunction: Bool

    init(_ call: LuaCall, _ table: LuaTable) {
        self.call = call
        self.table = table
        function = call[1]
        hasFunction = !function.isNil
    }

    private func isLess(_ a: LuaValue, _ b: LuaValue) throws(LuaError) -> Bool {
        try call.charge(4)
        // The comparator may change the table, so the compared values must be protected from collection.
        let machine = call.machine
        let kept = machine.top
        machine.push(a)
        machine.push(b)
        let isLess = try hasFunction ? machine.call(function, a, b, fromNative: true).isTrue : machine.less(a, b)
        machine.top = kept
        return isLess
    }

    /// Swaps two elements if the second is less than the first.
    private func order(_ first: Int, _ second: Int) throws(LuaError) {
        let (a, b) = (table[first], table[second])
        guard try isLess(b, a) else { return }
        table[first] = b
        table[second] = a
    }

    /// Quicksort with the median of three. It only calls itself for the smaller part.
    mutating func sort(_ first: Int, _ last: Int) throws(LuaError) {
        var (low, high) = (first, last)
        while low < high {
            try order(low, high)
            if high - low == 1 { return }
            let middle = (low + high) / 2
            let median = table[middle]
            if try isLess(median, table[low]) {
                table[middle] = table[low]
                table[low] = median
            } else {
                try order(middle, high)
            }
            if high - low == 2 { return }
            let pivot = table[middle]
            exchange(middle, high - 1)
            let place = try partition(low, high, pivot)
            if place - low < high - place {
                try sort(low, place - 1)
                low = place + 1
            } else {
                try sort(place + 1, high)
                high = place - 1
            }
        }
    }

    /// Returns the final position of the pivot, which starts next to the last element.
    private func partition(_ low: Int, _ high: Int, _ pivot: LuaValue) throws(LuaError) -> Int {
        // Keeps the pivot on the stack, because it is compared repeatedly.
        let kept = call.machine.top
        call.machine.push(pivot)
        defer { call.machine.top = kept }
        var (left, right) = (low, high - 1)
        while true {
            left += 1
            while try isLess(table[left], pivot) {
                if left > high { throw call.error("invalid order function for sorting") }
                left += 1
            }
            right -= 1
            while try isLess(pivot, table[right]) {
                if right < low { throw call.error("invalid order function for sorting") }
                right -= 1
            }
            if right < left { break }
            exchange(left, right)
        }
        exchange(high - 1, left)
        return left
    }

    private func exchange(_ a: Int, _ b: Int) {
        let value = table[a]
        table[a] = table[b]
        table[b] = value
    }
}
