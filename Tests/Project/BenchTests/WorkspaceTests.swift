import Foundation
import Testing

@testable import bench

struct WorkspaceTests {
    @Test("a workspace is removed at the end, unless it is to be kept", arguments: [false, true])
    func released(keep: Bool) throws {
        let path = try {
            let workspace = try Workspace(keep: keep)
            _ = try workspace.subdirectory("n1/log")
            return workspace.path
        }()
        defer { try? FileManager.default.removeItem(atPath: path) }
        #expect(FileManager.default.fileExists(atPath: path) == keep)
    }

    @Test("a workspace is removed when bench's process group is killed")
    func killed() async throws {
        let result = try await #require(processExitsWith: .signal(SIGKILL), observing: [\.standardOutputContent]) {
            try #require(setpgid(0, 0) == 0)
            let workspace = try Workspace(keep: false)
            FileHandle.standardOutput.write(Data(try workspace.write("", to: "log").utf8))
            withExtendedLifetime(workspace) { _ = kill(-getpid(), SIGKILL) }
        }
        // The remover shares the output, so it has finished when the output ends.
        let file = String(decoding: result.standardOutputContent, as: UTF8.self)
        #expect(file.hasPrefix("/") && file.hasSuffix("/log"))
        #expect(!FileManager.default.fileExists(atPath: file))
    }
}
