import Foundation
import Glibc
import TestKit
import Testing

@testable import LogStorage

/// Each test has its own process, because the limit applies to all threads.
@Suite struct DescriptorShortageTests {
    /// Lowers the limit, and opens files up to it.
    static func takeAllDescriptors() throws -> [Int32] {
        let count = try PosixDisk().list("/proc/self/fd").count + 32
        var limit = rlimit()
        try #require(getrlimit(Int32(RLIMIT_NOFILE.rawValue), &limit) == 0)
        limit.rlim_cur = rlim_t(count)
        try #require(setrlimit(Int32(RLIMIT_NOFILE.rawValue), &limit) == 0)
        return (0..<count).map { _ in open("/dev/null", O_RDONLY) }.filter { $0 >= 0 }
    }

    @Test("replacing files needs no more descriptors than there are files")
    func replacing() async {
        await #expect(processExitsWith: .success) {
            // Dispatch opens its descriptors in the background, and could take the few that this test leaves free. A
            // timer cannot fire before it has them all.
            try await Task.sleep(for: .milliseconds(10))
            let (disk, directory) = (PosixDisk(), try TemporaryDirectory())
            let names = ["a", "b", "c"]
            let files = names.map { WholeFile(path: "\(directory.path)/\($0)", directory: directory.path, bytes: [1]) }
            for descriptor in try DescriptorShortageTests.takeAllDescriptors().prefix(files.count) { close(descriptor) }
            try disk.replace(files)
            #expect(try disk.list(directory.path) == names)
        }
    }

    @Test("only a lack of descriptors gets the advice to raise the limit")
    func advice() {
        #expect("\(StorageError.poisoned(DiskError(.synchronizeDirectory, "wal", EMFILE)))".contains("ulimit -n"))
        #expect("\(DiskError(.write, "wal/1", EIO))" == "write wal/1: Input/output error")
    }

    @Test("a directory sync waits for a descriptor, but not forever")
    func waiting() async {
        await #expect(processExitsWith: .success) {
            let taken = try DescriptorShortageTests.takeAllDescriptors()
            #expect(throws: DiskError(.synchronizeDirectory, "/tmp", EMFILE)) {
                try PosixDisk().synchronizeDirectory("/tmp")
            }
            Thread.detachNewThread {
                usleep(100_000)
                for descriptor in taken { close(descriptor) }
            }
            try PosixDisk().synchronizeDirectory("/tmp")
        }
    }
}
