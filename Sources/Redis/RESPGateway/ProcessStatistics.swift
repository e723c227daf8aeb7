import Glibc
import RESPServer

extension ProcessStatistics {
    /// Reads the figures from the system.
    package static func read() -> ProcessStatistics {
        var figures = ProcessStatistics()
        var usage = rusage()
        getrusage(__rusage_who_t(RUSAGE_SELF.rawValue), &usage)
        figures.userSeconds = Double(usage.ru_utime.tv_sec) + Double(usage.ru_utime.tv_usec) / 1e6
        figures.systemSeconds = Double(usage.ru_stime.tv_sec) + Double(usage.ru_stime.tv_usec) / 1e6
        figures.peakBytes = UInt64(max(0, usage.ru_maxrss)) * 1024
        let page = UInt64(max(0, sysconf(Int32(_SC_PAGESIZE))))
        figures.totalMemory = UInt64(max(0, sysconf(Int32(_SC_PHYS_PAGES)))) * page
        figures.residentBytes = residentPages() * page
        return figures
    }

    /// Returns the second number of /proc/self/statm (proc(5)).
    private static func residentPages() -> UInt64 {
        let file = open("/proc/self/statm", O_RDONLY)
        guard file >= 0 else { return 0 }
        defer { close(file) }
        var text = [UInt8](repeating: 0, count: 128)
        let count = Glibc.read(file, &text, text.count)
        guard count > 0 else { return 0 }
        let words = text.prefix(count).split(separator: 32)
        return words.count > 1 ? UInt64(String(decoding: words[1], as: UTF8.self)) ?? 0 : 0
    }
}
