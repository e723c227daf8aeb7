import Glibc

/// Bytes of the heap that are in use, over all arenas: what malloc_info(3) calls current, less what it calls rest.
package func heapInUse() -> Int {
    typealias MallocInfo = @convention(c) (Int32, UnsafeMutablePointer<FILE>) -> Int32
    let mallocInfo = unsafeBitCast(dlsym(nil, "malloc_info")!, to: MallocInfo.self)
    var text: UnsafeMutablePointer<CChar>?
    var size = 0
    let stream = open_memstream(&text, &size)!
    _ = mallocInfo(0, stream)
    fclose(stream)
    defer { free(text) }
    let lines = String(cString: text!).split(separator: "\n")
    // The totals come after the last arena.
    func last(_ prefix: String) -> Int {
        guard let line = lines.last(where: { $0.hasPrefix(prefix) }) else { return 0 }
        return Int(line.split(separator: "\"").last { Int($0) != nil } ?? "0") ?? 0
    }
    return last("<system type=\"current\"") + last("<total type=\"mmap\"")
        - last("<total type=\"fast\"") - last("<total type=\"rest\"")
}

/// For the first line of a test that runs as a process of its own: such a process inherits the sockets of the tests
/// that run beside it (NIO's are not close-on-exec), and would keep their ports and connections alive.
package func closeInheritedSockets() {
    for descriptor in Int32(3)..<4096 {
        var domain: Int32 = 0
        var length = socklen_t(MemoryLayout<Int32>.size)
        guard getsockopt(descriptor, SOL_SOCKET, SO_DOMAIN, &domain, &length) == 0 else { continue }
        if domain == AF_INET || domain == AF_INET6 { close(descriptor) }
    }
}
