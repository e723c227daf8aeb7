import Foundation
import TestKit
import Testing

@Suite(.ownThread) struct PlantedBugTests {
    @Test("every planted bug says what it is, changes only Sources, and still applies")
    func patches() throws {
        let folder = "Tests/Simulation/PlantedBugs"
        let files = try FileManager.default.contentsOfDirectory(atPath: "\(Checkout.root)/\(folder)")
        let paths = files.filter { $0.hasSuffix(".patch") }.sorted().map { "\(folder)/\($0)" }
        #expect(!paths.isEmpty)
        for path in paths {
            let lines = try Checkout.text(path).components(separatedBy: "\n")
            #expect(lines[0].hasSuffix("."), "\(path) must begin with a sentence that describes the mistake")
            for line in lines where line.hasPrefix("+++ ") { #expect(line.hasPrefix("+++ b/Sources/"), "\(path)") }
            let check = try runProgram("/usr/bin/env", ["git", "apply", "--check", path], in: Checkout.root)
            #expect(check.status == 0, "adapt \(path) to the code: \(check.output)")
        }
    }
}
