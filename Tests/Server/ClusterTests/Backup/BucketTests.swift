import TestKit
import Testing

@testable import vencejo

/// Where `scripts/test` installs SeaweedFS.
private let weed = Checkout.root + "/.build/seaweedfs/bin/weed"

extension RealProcesses {
    @Suite(.enabled(if: Python.has("tomllib") && succeeds(weed, ["version"]), "needs Python and SeaweedFS"))
    struct BucketTests {
        private func drill(_ arguments: [String]) async throws {
            let run = try await Python.run("Buckets/drills.py", [Executable.vencejo(), weed] + arguments, within: 3600)
            #expect(run.exit == .code(0), "\(run.lines.suffix(40).joined(separator: "\n"))")
        }

        @Test("backups go to S3 and back despite faults, and an interrupted upload leaves nothing")
        func faults() async throws { try await drill(Effort.of(["chains"], thorough: [])) }

        @Test("2 GB go to S3 and back in 128 MiB while connections are cut", .thorough)
        func memory() async throws { try await drill(["2048"]) }
    }
}
