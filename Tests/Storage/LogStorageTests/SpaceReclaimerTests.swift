import Glibc
import LogFormat
import Primitives
import TestKit
import Testing

@testable import LogStorage

@Suite(.ownThread(nice: 0), .enabled(if: SpaceReclaimer.supports(directory: "/tmp"), "/tmp is not on a block device"))
struct SpaceReclaimerTests {
    /// A real disk whose reclaimer waits for the test after each step.
    private final class Scene {
        let directory: TemporaryDirectory
        let disk: PosixDisk
        private let steps = Monitor((taken: 0, allowed: 0))

        init(hasSpaceForSteps limit: Int = .max) throws {
            directory = try TemporaryDirectory()
            let reclaimer = SpaceReclaimer(
                hasSpace: { [steps] _ in steps.with { ($0.taken < limit, false) } },
                pause: { [steps] in
                    steps.with { ($0.taken += 1, true) }
                    _ = steps.wait(until: nil) { $0.taken < $0.allowed ? true : nil }
                }
            )
            disk = PosixDisk(reclaimer: reclaimer)
        }

        deinit { steps.with { ($0.allowed = .max, true) } }

        func makeFile(_ name: String = "large", mebibytes: Int = 4) throws -> String {
            let file = try disk.open("\(directory.path)/\(name)", creating: true)
            defer { disk.close(file) }
            try disk.truncate(file, to: mebibytes << 20)
            return file.path
        }

        /// The sizes of the removed files that this process still has open, in MiB.
        var held: [Int] {
            ((try? disk.list("/proc/self/fd")) ?? []).compactMap { descriptor in
                var (target, file) = ([CChar](repeating: 0, count: 512), stat())
                let link = "/proc/self/fd/\(descriptor)"
                guard readlink(link, &target, 512) > 0, target.starts(with: directory.path.utf8CString.dropLast()),
                    stat(link, &file) == 0, file.st_nlink == 0
                else { return nil }
                return file.st_size >> 20
            }
        }

        var stepsTaken: Int { steps.with { ($0.taken, false) } }

        func advance(toStep step: Int) {
            steps.with { ($0.allowed = step, true) }
            _ = steps.wait(until: monotonicNow() + .seconds(30)) { $0.taken == step ? true : nil }
        }

        func finish() {
            steps.with { ($0.allowed = .max, true) }
            let deadline = monotonicNow() + .seconds(60)
            while !held.isEmpty, monotonicNow() < deadline { usleep(10_000) }
        }
    }

    @Test("a large file loses its name at once, and its blocks step by step", arguments: [(4, 1), (4096, 4)])
    func steps(mebibytes: Int, perStep: Int) throws {
        let scene = try Scene()
        try scene.disk.removeGradually(scene.makeFile(mebibytes: mebibytes))
        #expect(try scene.disk.list(scene.directory.path).isEmpty)
        for step in 1...3 {
            scene.advance(toStep: step)
            #expect(scene.held == [mebibytes - step * perStep])
        }
        scene.finish()
        #expect(scene.held.isEmpty)
    }

    @Test("a file stays whole if a backup links it, even just before its removal")
    func linked() throws {
        let scene = try Scene()
        let (path, reclaimer) = (try scene.makeFile(), SpaceReclaimer(hasSpace: { _ in true }, pause: {}))
        let descriptor = try #require(reclaimer.hold(path, in: scene.directory.path))
        try scene.disk.link(path, to: path + ".backup")
        try scene.disk.remove(path)
        reclaimer.reclaim(descriptor)
        // Files are reclaimed in order.
        try PosixDisk(reclaimer: reclaimer).removeGradually(scene.makeFile("next"))
        scene.finish()
        #expect(try scene.disk.contents(of: path + ".backup", limit: .max).count == 4 << 20)
    }

    @Test("a file stays whole for a reader that has it open")
    func opened() throws {
        let scene = try Scene()
        let path = try scene.makeFile()
        let reader = open(path, O_RDONLY | O_CLOEXEC)
        defer { close(reader) }
        try scene.disk.removeGradually(path)
        #expect(scene.held == [4])
    }

    @Test("small files, and those on a disk that is filling up, are freed at once", arguments: [(2, 100), (4, 0)])
    func atOnce(mebibytes: Int, steps: Int) throws {
        let scene = try Scene(hasSpaceForSteps: steps)
        try scene.disk.removeGradually(scene.makeFile(mebibytes: mebibytes))
        #expect(try scene.disk.list(scene.directory.path).isEmpty)
        #expect(scene.held.isEmpty)
    }

    @Test("waiting files are freed at once when the disk fills up")
    func fillsUp() throws {
        let scene = try Scene(hasSpaceForSteps: 2)
        for _ in 0..<2 { try scene.disk.removeGradually(scene.makeFile(mebibytes: 100)) }
        scene.finish()
        #expect(scene.held.isEmpty && scene.stepsTaken == 2)
    }

    @Test("no file is held below the configured free space, or without a block device")
    func unsuitable() throws {
        let scene = try Scene()
        let path = try scene.makeFile()
        #expect(SpaceReclaimer(minFreeBytes: 1 << 60).hold(path, in: scene.directory.path) == nil)
        #expect(SpaceReclaimer(minFreeBytes: 0).hold(path, in: "/proc") == nil)
    }

    @Test("only so many files wait")
    func bounded() throws {
        let scene = try Scene()
        for _ in 0...SpaceReclaimer.maxFiles { try scene.disk.removeGradually(scene.makeFile()) }
        #expect(scene.held.count == SpaceReclaimer.maxFiles)
    }

    @Test("the log frees old snapshots, segments and write-ahead files gradually")
    func log() throws {
        let scene = try Scene()
        let (store, _) = try LogStore.open(disk: scene.disk, directory: scene.directory.path, seed: 1)
        let noise = CodecTests.noise(3 << 20, seed: 1)
        let entries = (1...3).map { Entry(term: 1, index: $0, kind: .command, data: $0 == 1 ? noise : [0]) }
        try store.append([LogItem(group: group(1), entries: entries)])
        try store.beginFile()
        while store.needsFlush { _ = try store.flushStep() }
        for entry in entries {
            try store.saveSnapshot(group: group(1), descriptor: sampleDescriptor(entry.index), state: entry.data)
        }
        #expect(scene.held.count == 1)
        try store.dropLog(group: group(1), below: 4)
        #expect(scene.held.count == 2)
        try store.clean()
        while store.needsFlush { _ = try store.flushStep() }
        #expect(scene.held.count == 4)
    }

    @Test("a large file is removed however few descriptors are free")
    func fewDescriptors() async {
        // The limit applies to the whole process.
        await #expect(processExitsWith: .success) {
            for free in 0...2 {
                let scene = try Scene()
                let path = try scene.makeFile()
                let taken = try DescriptorShortageTests.takeAllDescriptors()
                for descriptor in taken.prefix(free) { close(descriptor) }
                defer { for descriptor in taken.dropFirst(free) { close(descriptor) } }
                try scene.disk.removeGradually(path)
                #expect(access(path, F_OK) != 0)
            }
        }
    }
}
