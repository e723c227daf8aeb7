import Admin
import Foundation
import TestKit
import Testing
import VencejoClient

@testable import vencejo

extension RealProcesses {
    /// One node that still has an outdated configuration file, as in every rolling restart.
    @Suite struct OldFileTests {
        @Test(
            "a node whose file has a different delivery class follows the others, and vencejo status names it",
            .timeLimit(.minutes(2))
        )
        func otherClass() async throws {
            try await ProcessCluster.run { cluster in
                try await cluster.startAndAwaitReady()
                #expect(try await eventually(within: 30) { try await cluster.status(0).isAtNewestLevel })
                let text = try String(contentsOfFile: cluster.configurationPath, encoding: .utf8)
                let old = text.replacingOccurrences(of: #"class = "guaranteed""#, with: #"class = "best_effort""#)
                #expect(old != text)
                let path = cluster.directory + "/old.toml"
                try old.write(toFile: path, atomically: true, encoding: .utf8)
                await cluster.stop(0)
                try cluster.start(0, arguments: ["serve", "--node", "n1", "--config", path])
                try await cluster.awaitReady()
                for index in 0...2 {
                    let client = try await cluster.client(index, alone: true)
                    let position = try await client.publish("lobby", Array("\(index)".utf8)).position
                    #expect(position?.offset == UInt64(index + 1), "the message is stored, whichever node receives it")
                    await client.close()
                }
                let isNamed = try await eventually(within: 10) {
                    try await cluster.status(0).warnings.contains { $0.hasPrefix("n1: ") && $0.contains("class") }
                }
                #expect(isNamed)
            }
        }
    }
}
