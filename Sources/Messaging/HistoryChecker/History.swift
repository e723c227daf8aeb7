/// Numbers for names, starting with 1 in order of appearance. 0 means none.
package struct SymbolTable: Equatable, Sendable {
    /// `names[n - 1]` is the name of number `n`.
    package private(set) var names: [String] = []
    private var numbers: [String: UInt32] = [:]

    package init() {}

    package var count: Int { names.count }

    /// Returns the number of `name`. A new name gets the next number.
    package mutating func number(of name: String) -> UInt32 {
        if let known = numbers[name] { return known }
        names.append(name)
        let number = UInt32(names.count)
        numbers[name] = number
        return number
    }

    /// Returns the name of `number`, or the number as text if it is not in the table.
    package func name(of number: UInt32) -> String {
        number >= 1 && Int(number) <= names.count ? names[Int(number) - 1] : "#\(number)"
    }
}

/// All records of a run, in the order in which the harness saw them.
package struct History: Equatable, Sendable {
    package var rooms = SymbolTable()
    package var epochs = SymbolTable()
    /// The records of one session (process and room) must be in the order in which the session saw them. Otherwise, any
    /// order is allowed.
    package var records: [HistoryRecord] = []

    package init() {}
}
