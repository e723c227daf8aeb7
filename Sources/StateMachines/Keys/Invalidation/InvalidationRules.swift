import Primitives

/// What invalidates the keys of a category, as written in cluster.toml. The strings are `NamePattern`s.
package struct InvalidationRules: Equatable, Sendable {
    /// The keys that may be removed. Empty: all keys of the category.
    package let patterns: [String]
    package let dependencies: [String]
    package let rooms: [String]

    package init(patterns: [String] = [], dependencies: [String] = [], rooms: [String] = []) {
        self.patterns = patterns
        self.dependencies = dependencies
        self.rooms = rooms
    }

    var isEmpty: Bool { patterns.isEmpty && dependencies.isEmpty && rooms.isEmpty }

    func encode(into writer: inout ByteWriter) {
        for list in [patterns, dependencies, rooms] {
            writer.writeVarint(UInt64(list.count))
            for pattern in list { writer.writeString(pattern) }
        }
    }

    init(from reader: inout ByteReader) throws(DecodeError) {
        func readList() throws(DecodeError) -> [String] {
            var list: [String] = []
            for _ in 0..<(try reader.readCount(limit: 1024, "patterns")) {
                list.append(try reader.readString(limit: 1024))
            }
            return list
        }
        self.init(patterns: try readList(), dependencies: try readList(), rooms: try readList())
    }
}
