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
