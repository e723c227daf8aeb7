import DiskSimulation
import Testing

@testable import LogStorage

@Suite struct PacedWriteTests {
    @Test("a large file is synced as it grows, whatever the size of its pieces", arguments: [70, 250])
    func paced(piece: Int) throws {
        let disk = SimulatedDisk()
        try disk.makeDirectory("/data")
        try disk.synchronizeDirectory("")
        let file = try disk.open("/data/large", creating: true)
        try disk.synchronizeDirectory("/data")
        let bytes = [UInt8](0..<250)
        for start in stride(from: 0, to: bytes.count, by: piece) {
            try disk.writePaced(file, Array(bytes[start...].prefix(piece)), at: start, syncingEvery: 100)
        }
        #expect(disk.bytes(of: file.path) == bytes)
        disk.crash(keeping: .nothing)
        #expect(disk.bytes(of: file.path) == Array(bytes[..<200]))
    }
}
