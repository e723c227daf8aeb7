import ArgumentParser

func requireOption<Value>(_ name: String, _ value: Value, in range: ClosedRange<Value>) throws {
    guard range.contains(value) else {
        throw ValidationError("--\(name) must be \(range.lowerBound) to \(range.upperBound)")
    }
}

func requireOption<Value: Comparable>(_ name: String, _ value: Value, above bound: Value) throws {
    guard value > bound else { throw ValidationError("--\(name) must be more than \(bound)") }
}

func requireOption<Value: Comparable>(_ name: String, _ value: Value, atLeast bound: Value) throws {
    guard value >= bound else { throw ValidationError("--\(name) must be at least \(bound)") }
}

/// Parses names that are separated by commas. `kind` is for the error message.
func parseNames<Value>(_ text: String, of kind: String, _ find: (String) -> Value?) throws -> [Value] {
    try text.split(separator: ",").map {
        guard let value = find(String($0)) else { throw ValidationError("no \(kind) named \($0)") }
        return value
    }
}

/// The same for the cases of an enumeration, which the error lists.
func parseNames<Value: CaseIterable & RawRepresentable<String>>(_ text: String, of kind: String) throws -> [Value] {
    try text.split(separator: ",").map {
        guard let value = Value(rawValue: String($0)) else {
            let names = Value.allCases.map(\.rawValue).joined(separator: ", ")
            throw ValidationError("no \(kind) named \($0): choose from \(names)")
        }
        return value
    }
}
