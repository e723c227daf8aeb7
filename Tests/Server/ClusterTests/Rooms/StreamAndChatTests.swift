import Foundation
import Testing

@testable import vencejo

extension RealProcesses {
    @Suite struct StreamAndChatTests {
        private func run(_ script: String, _ names: String...) async throws {
            let result = try await Python.run(script, [try Executable.vencejo()] + names, within: 900)
            let isPassed = result.lines.contains { $0.hasPrefix("passed") } && result.exit == .code(0)
            #expect(isPassed, "\(result.lines.suffix(60).joined(separator: "\n"))")
        }

        @Test(
            "Durable Streams clients obey permissions and hooks, and lose or repeat nothing through kills and a drain",
            .enabled(if: Python.has("durable_streams, jwt"), "needs a Python with durable-streams and PyJWT")
        )
        func durableStreams() async throws { try await run("Rooms/stream_clients.py") }

        @Test(
            "the chat of vencejo cluster sends, edits and deletes in Chromium while its node is killed",
            .enabled(if: installed("chromium") != nil && Python.has("websockets"), "needs Chromium and websockets")
        )
        func chat() async throws { try await run("Pages/chat_page.py", "chat") }

        @Test(
            "the chat works in rooms that are not editable, and offers no edits there",
            .thorough,
            .enabled(if: installed("chromium") != nil && Python.has("websockets"), "needs Chromium and websockets")
        )
        func chatWithoutEditing() async throws { try await run("Pages/chat_page.py", "without_editing") }

        @Test(
            "pages of centrifuge-js with 1,000 private rooms miss nothing in three rolling restarts",
            .thorough,
            .enabled(
                if: installed("chromium") != nil && Python.has("websockets")
                    && ProcessInfo.processInfo.environment["VENCEJO_CENTRIFUGE_JS"] != nil,
                "needs Chromium, websockets, and centrifuge.js in VENCEJO_CENTRIFUGE_JS"
            ),
            .timeLimit(.minutes(15))
        )
        func manyRooms() async throws { try await run("Pages/many_rooms.py") }
    }
}
