import Admin
import Dispatch
import Glibc
import TestKit
import Testing

@Suite(.ownThread) struct LogOutputTests {
    @Test("a stalled reader gets whole lines in order, and then how many it has missed", arguments: [0, O_NONBLOCK])
    func stalledReader(flags: Int32) throws {
        var ends: [Int32] = [0, 0]
        try #require(pipe(&ends) == 0 && fcntl(ends[1], F_SETFL, flags) == 0)
        let reader = try #require(fdopen(ends[0], "r"))
        let output = LogOutput(descriptor: ends[1], capacity: 256 << 10)
        output.reportDrops { [unowned output] in output.write("-\($0)\n") }
        let padding = String(repeating: " ", count: 1000)
        for number in 0..<2000 { output.write("\(number)\(padding)\n") }
        output.flush(timeout: .milliseconds(10))
        try #require(output.droppedLines > 0)

        var (numbers, missed) = ([Int](), 0)
        var buffer = [CChar](repeating: 0, count: 2000)
        while numbers.count + missed < 2000 {
            try #require(fgets(&buffer, 2000, reader) != nil)
            let number = atol(buffer)
            if number < 0 { missed -= number } else { numbers.append(number) }
        }
        #expect(numbers == Set(numbers).sorted() && missed == Int(output.droppedLines))
        output.flush(timeout: .seconds(60))
        fclose(reader)
        close(ends[1])
    }

    @Test("lines that cannot be written are counted")
    func failingWrites() {
        let output = LogOutput(descriptor: -1)
        for _ in 0..<3 { output.write("line\n") }
        output.flush(timeout: .seconds(60))
        #expect(output.droppedLines == 3)
    }

    @Test("a line may fill the whole buffer, which is free again once it is written")
    func capacity() {
        let descriptor = open("/dev/null", O_WRONLY | O_CLOEXEC)
        defer { close(descriptor) }
        let output = LogOutput(descriptor: descriptor, capacity: 4)
        for line in ["one\n", "four\n", "two\n"] {
            output.write(line)
            output.flush(timeout: .seconds(60))
        }
        #expect(output.droppedLines == 1)
    }
}
