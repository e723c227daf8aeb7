import TestKit
import Testing

@Suite struct FloorTests {
    /// The folders of `Sources`, from the bottom. Folders on the same floor stand side by side.
    private static let floors = [
        ["Foundations"], ["Consensus", "Storage"], ["StateMachines"], ["Messaging"], ["Web", "Redis"], ["Server"],
        ["Tools"],
    ]

    @Test("a folder of Sources uses only folders on lower floors")
    func floors() throws {
        let targets = try Manifest.whole.get().targets
        func place(of target: Manifest.Target) -> (folder: String, floor: Int)? {
            let parts = target.path.split(separator: "/").map(String.init)
            guard parts[0] == "Sources" else { return nil }
            return FloorTests.floors.firstIndex { $0.contains(parts[1]) }.map { (parts[1], $0) }
        }
        for target in targets where target.path.hasPrefix("Sources/") {
            let own = try #require(place(of: target), "\(target.path) is on no floor")
            for used in targets where target.uses.contains(used.name) {
                let isAllowed = place(of: used).map { $0.folder == own.folder || $0.floor < own.floor }
                #expect(isAllowed == true, "\(target.path) uses \(used.path)")
            }
        }
    }

    @Test(
        "a target does not depend on state machines that it does not run",
        arguments: [
            ("Rooms", ["Keys", "Lua"]), ("Keys", ["Rooms"]), ("Hubs", ["Keys", "Lua", "Raft"]),
            ("Sessions", ["Keys", "Lua", "Raft"]), ("Gateway", ["Keys", "Lua", "Raft"]),
            ("Cluster", ["Keys", "Lua", "Rooms"]), ("Admin", ["Keys", "Lua", "Raft"]),
            ("VencejoClient", ["Keys", "Lua", "Raft", "Rooms"]),
        ]
    )
    func independence(target: String, machines: [String]) throws {
        let used = try #require(Manifest.whole.get()[target]).uses
        #expect(used.intersection(machines) == [])
    }

    @Test("Sources/README.md describes every target of Sources")
    func architecture() throws {
        let text = try Checkout.text("Sources/README.md")
        for target in try Manifest.whole.get().targets where target.path.hasPrefix("Sources/") {
            #expect(text.contains("`\(target.name)`"), "\(target.name) is missing")
        }
    }
}
