import RESP
import Testing

@testable import RedisImport

@Suite("A Redis Cluster as the source") struct ClusterLayoutTests {
    private static func words(_ text: String) -> [[UInt8]] { text.split(separator: " ").map { Array($0.utf8) } }

    /// Each row is the first slot, the last slot, and the port of the master.
    private func layout(_ rows: [Int64]...) throws -> ClusterLayout {
        let reply = rows.map { row -> RESPValue in
            let master: [RESPValue] = [.simple("10.0.0.1"), .integer(row[2]), .simple("id\(row[2])")]
            return .array([.integer(row[0]), .integer(row[1]), .array(master), .array([.null, .integer(row[2] + 10)])])
        }
        return try #require(ClusterLayout(slots: .array(reply)))
    }

    @Test("masters are ordered by their slots, so that a failover changes neither their order nor the fingerprint")
    func masters() throws {
        let before = try layout([9000, 16383, 1], [100, 8999, 2], [0, 99, 1])
        #expect(before.masters.map(\.share.description) == ["0-99,9000-16383", "100-8999"])
        #expect(before.masters.map(\.replicas) == [[.init(host: "", port: 11)], [.init(host: "", port: 12)]])
        // "foo" has the slot 12182, and "bar" 5061.
        #expect(Self.words("foo bar {bar}foo").map(before.master(of:)) == [0, 1, 1])
        let after = try layout([0, 99, 11], [100, 200, 2], [201, 8999, 2], [9000, 16383, 11])
        #expect(after.hasSameShares(as: before) && after.fingerprint == before.fingerprint)
        let moved = try layout([0, 100, 1], [101, 8999, 2], [9000, 16383, 1])
        #expect(!moved.hasSameShares(as: before) && moved.fingerprint != before.fingerprint)
        for reply: RESPValue in [.error("ERR no cluster"), .array([]), .array([.array([.integer(0)])])] {
            #expect(ClusterLayout(slots: reply) == nil)
        }
    }

    @Test("an open slot is found in the list of nodes")
    func openSlots() {
        let line = "07c3 [::1]:7000@17000 myself,master - 0 0 1 connected 0-5460"
        #expect(ClusterLayout.movingSlot(nodes: line + "\n") == nil)
        #expect(ClusterLayout.movingSlot(nodes: line + " [93->-292f]\n") == 93)
        #expect(ClusterLayout.movingSlot(nodes: line + " [7-<-292f]\n") == 7)
    }

    @Test("a master's commands affect no keys of the others, and do not clash with their libraries")
    func commands() throws {
        let share = try layout([0, 8000, 1]).masters[0].share
        for text in ["flushall", "FLUSHDB ASYNC"] { #expect(share.judge(Self.words(text)) == .copyAgain) }
        #expect(share.judge(Self.words("RESTORE-ASKING foo 0 x")) == .foreignKey(Array("foo".utf8)))
        for (given, expected) in [
            ("RESTORE-ASKING bar 0 x", "RESTORE-ASKING bar 0 x"), ("FUNCTION LOAD x", "FUNCTION LOAD REPLACE x"),
            ("FUNCTION RESTORE x", "FUNCTION RESTORE x REPLACE"), ("FUNCTION DELETE x", "FUNCTION DELETE x"),
        ] {
            #expect(share.judge(Self.words(given)) == .apply(Self.words(expected)))
        }
        let events = Self.words("foo bar").map { RDBFileReader.Event.value(RDBKey(database: 0, name: $0), payload: []) }
        #expect(events.map(share.foreignKey(in:)) == [Array("foo".utf8), nil])
    }
}
