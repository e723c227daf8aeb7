/// One row of `bench counts`.
struct CountedWork: Sendable {
    let name: String
    let setup: CountSetup
    /// Connects the clients, and returns their round. It may be called again on the same nodes.
    let prepare: @Sendable (CountScene) throws -> CountScene.Round

    init(
        _ name: String,
        on setup: CountSetup = .plain,
        _ prepare: @escaping @Sendable (CountScene) throws -> CountScene.Round
    ) {
        self.name = name
        self.setup = setup
        self.prepare = prepare
    }

    /// A row leaves rooms behind, which later rows on the same nodes pay for. New rows therefore go to the end.
    static let all: [CountedWork] = rooms + features + keys + protocols + readers + specialRooms + sidebar
}
