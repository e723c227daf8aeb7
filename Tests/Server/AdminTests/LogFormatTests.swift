import Admin
import Foundation
import Logging
import Testing

@Suite struct LogFormatTests {
    @Test("a message in JSON is one line, with its details beside the members that all messages have")
    func json() throws {
        let event = LogEvent(
            level: .warning,
            message: "\"quoted\"\nand\u{7} more",
            metadata: ["level": "low", "reason": "no room"],
            source: "Node",
            file: "",
            function: "",
            line: 1
        )
        let line = JSONLogHandler.line(event, label: "n1", ["shard": "2"], at: Date(timeIntervalSince1970: 1.25))
        #expect(line.count { $0 == UInt8(ascii: "\n") } == 1 && line.last == UInt8(ascii: "\n"))
        let members = try JSONSerialization.jsonObject(with: Data(line)) as? [String: String]
        #expect(
            members == [
                "time": "1970-01-01T00:00:01.250Z", "level": "warning", "node": "n1", "source": "Node",
                "message": "\"quoted\"\nand\u{7} more", "level_": "low", "reason": "no room", "shard": "2",
            ]
        )
    }
}
