import Testing

/// Like `#expect(actual == expected)`, but much faster to compile, and `actual` may call mutating methods.
func expectSame<Value: Equatable>(_ actual: Value, _ expected: Value, at place: SourceLocation = #_sourceLocation) {
    #expect(actual == expected, sourceLocation: place)
}
