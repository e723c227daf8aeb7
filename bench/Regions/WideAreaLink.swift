import Glibc

/// Delays and drops the IP packets between two network namespaces, until the process exits. It uses a TUN device in
/// each, because many kernels lack netem. The traffic of the load generator is not affected.
struct WideAreaLink: Sendable {
    let roundTripMilliseconds: Int
    /// In each direction.
    let lossPercent: Double

    func install(in network: FaultNetwork) throws {
        let devices = try (0...1).map { side in
            let (name, space) = ("wan\(side)", network.names[side])
            let device = try WideAreaLink.openDevice(name)
            let (near, far) = (network.hosts[side], network.hosts[1 - side])
            try SystemTool.run("ip", "link", "set", name, "netns", space)
            try SystemTool.run("ip", "-n", space, "addr", "add", near, "peer", far, "dev", name)
            try SystemTool.run("ip", "-n", space, "link", "set", name, "txqueuelen", "10000", "up")
            guard try SystemTool.run("ip", "-n", space, "route", "get", far).contains(name) else {
                throw BenchError("packets between the regions would bypass the delay")
            }
            return device
        }
        for side in 0...1 { startThread { forward(from: devices[side], to: devices[1 - side]) } }
    }

    private static func openDevice(_ name: String) throws -> Int32 {
        // TUNSETIFF and IFF_TUN | IFF_NO_PI of linux/if_tun.h, which Glibc does not export.
        let (attach, flags): (UInt, Int16) = (0x4004_54ca, 0x1001)
        var request = ifreq()
        withUnsafeMutableBytes(of: &request.ifr_ifrn) { $0.copyBytes(from: name.utf8) }
        request.ifr_ifru.ifru_flags = flags
        let device = open("/dev/net/tun", O_RDWR | O_NONBLOCK | O_CLOEXEC)
        guard device >= 0, ioctl(device, attach, &request) == 0 else {
            throw BenchError("/dev/net/tun: \(lastError())")
        }
        return device
    }

    /// TCP's windows bound the queue.
    private func forward(from source: Int32, to target: Int32) {
        let delay = UInt64(roundTripMilliseconds) * 500_000
        var queue: [(due: UInt64, packet: [UInt8])] = []
        var buffer = [UInt8](repeating: 0, count: 2048)
        while true {
            while case let count = read(source, &buffer, buffer.count), count > 0 {
                if Double.random(in: 0..<100) < lossPercent { continue }
                queue.append((Clock.now() + delay, Array(buffer[..<count])))
            }
            let now = Clock.now()
            let due = queue.prefix { $0.due <= now }.map(\.packet)
            for packet in due { _ = write(target, packet, packet.count) }
            queue.removeFirst(due.count)
            var readable = pollfd(fd: source, events: Int16(POLLIN), revents: 0)
            poll(&readable, 1, queue.first.map { Int32(($0.due - now) / 1_000_000 + 1) } ?? -1)
        }
    }
}
