import Testing

/// `#expect` for a condition that calls a mutating method, which the macro cannot capture.
func expect(_ condition: Bool, sourceLocation: SourceLocation = #_sourceLocation) {
    #expect(condition, sourceLocation: sourceLocation)
}
