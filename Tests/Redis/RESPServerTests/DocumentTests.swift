import Foundation
import RESPServer
import TestKit
import Testing

@Suite("The Redis compatibility page")
struct DocumentTests {
    @Test("docs/redis/compatibility.md lists every command, and no other")
    func commands() throws {
        let text = try Checkout.text("docs/redis/compatibility.md")
        let section = try #require(text.components(separatedBy: "\n## Commands\n").dropFirst().first)
        let table = try #require(section.components(separatedBy: "|---|---|\n").dropFirst().first)
        let rows = table.components(separatedBy: "\n\n")[0]
        let documented = Set(
            rows.components(separatedBy: "`").enumerated().filter { $0.offset % 2 == 1 }.map(\.element)
        )
        let known = RESPMetrics.commandNames.filter { !$0.contains("|") && $0 != "sentinel" }.map { $0.uppercased() }
        let (missing, surplus) = (Set(known).subtracting(documented).sorted(), documented.subtracting(known).sorted())
        #expect(missing == [], "add them to the table under Commands")
        #expect(surplus == [], "the server has no such commands: remove them from the table under Commands")
    }
}
