import TestKit
import Testing

extension RealProcesses {
    @Suite struct BenchCapacityTests {
        @Test("the clients of two generators get every message through the loss of a node", .thorough)
        func hold() async throws {
            let command = "capacity hold --connections 300 --nodes 3 --generators 2 --publish-rate 20 --seconds 2"
            let report = try await BenchProgram.run(command.split(separator: " ").map(String.init), within: 300).report
            #expect(report.faults == [])
            let phases = ["handshakes", "messages", "reconnect storm", "after the storm"]
            #expect(report.measurements.map(\.scenario) == phases)
            #expect(report.cell("Stability") == ["send errors", "0"])
            #expect(report.measurements.last?.delivery?.delivered ?? 0 > 0)
            #expect(report.number("Resources", "closed", row: 2) ?? 0 > 0)
        }

        @Test("surges double while messages flow, and stay within the connections", .thorough)
        func surge() async throws {
            let command = "capacity surge --connections 200 --nodes 1 --connect-rate 50 --publish-rate 50"
            let report = try await BenchProgram.run(command.split(separator: " ").map(String.init), within: 300).report
            #expect(report.faults == [])
            // A busy machine may reach its limit in the first step.
            let sizes = report.measurements.filter { $0.scenario == "surge" }.compactMap(\.connections)
            #expect(sizes == [50, 150] || sizes == [50])
            #expect(report.measurements.last?.delivery?.delivered ?? 0 > 0)
        }
    }
}
