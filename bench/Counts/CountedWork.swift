/// One row of `bench counts`.
struct CountedWork: Sendable {
    let name: String
    /// Connects the clients, and returns their round.
    let prepare: @Sendable (CountScene) throws -> CountScene.Round

    init(_ name: String, _ prepare: @escaping @Sendable (CountScene) throws -> CountScene.Round) {
        self.name = name
        self.prepare = prepare
    }

    static let all: [CountedWork] = rooms + features + keys

    /// What the rows need beyond plain stored rooms. See `ClusterFile.special`.
    static let namespaces: [(prefix: String, lines: String)] = [
        ("present", "class = \"guaranteed\"\npresence = true")
    ]
}
