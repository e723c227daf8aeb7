import Glibc
import Primitives

/// Socket options and limits for the streams of a listener or a dialer.
package struct StreamSettings: Sendable {
    /// SO_SNDBUF in bytes, or nil to leave it to the kernel. It is small for client connections, so that the data for a
    /// slow client waits in our own queue, where messages can be dropped or paused.
    package var sendBuffer: Int?
    /// SO_RCVBUF in bytes, or nil to leave it to the kernel.
    package var receiveBuffer: Int?
    /// TCP_NOTSENT_LOWAT in bytes, or nil to leave it off. The socket only counts as writable below this much unsent
    /// data.
    package var notSentLowWater: Int?
    /// The stream is not writable while more than `highWater` bytes wait in user space, until fewer than `lowWater` do.
    package var highWater = 65536
    package var lowWater = 32768
    /// See `ByteStream.maxTail`.
    package var maxTail = 1 << 20
    /// Uses BBR if the kernel allows it. CUBIC takes every lost packet for congestion, and so leaves most of a long,
    /// lossy link unused.
    package var toleratesLoss = false
    /// The stream is read in every turn of its loop, even behind a crowd of others. Only a few streams can be urgent.
    package var isUrgent = false

    /// After this many seconds of silence, the kernel probes whether the peer is still there, up to three times. 0
    /// disables this. Without it, neither end would notice that a load balancer has dropped an idle connection.
    package var keepAlive = StreamSettings.standardKeepAlive
    /// Redis's default. Common load balancers drop idle connections after 350 seconds.
    package static let standardKeepAlive = 300

    package init() {}

    // Linux's value. The C library's header does not always define it.
    private static let notSentLowWaterOption: Int32 = 25

    /// Sets the options of a socket before it connects or listens. Accepted connections inherit them.
    func apply(to socket: Int32) {
        set(socket, Int32(IPPROTO_TCP), TCP_NODELAY, 1)
        setKeepAlive(socket)
        if toleratesLoss { setsockopt(socket, Int32(IPPROTO_TCP), TCP_CONGESTION, "bbr", 3) }
        if let receiveBuffer { set(socket, SOL_SOCKET, SO_RCVBUF, receiveBuffer) }
        if let sendBuffer { set(socket, SOL_SOCKET, SO_SNDBUF, sendBuffer) }
        if let notSentLowWater { set(socket, Int32(IPPROTO_TCP), Self.notSentLowWaterOption, notSentLowWater) }
    }

    func setKeepAlive(_ socket: Int32) {
        set(socket, SOL_SOCKET, SO_KEEPALIVE, keepAlive > 0 ? 1 : 0)
        guard keepAlive > 0 else { return }
        set(socket, Int32(IPPROTO_TCP), TCP_KEEPIDLE, keepAlive)
        set(socket, Int32(IPPROTO_TCP), TCP_KEEPINTVL, max(1, keepAlive / 3))
        set(socket, Int32(IPPROTO_TCP), TCP_KEEPCNT, 3)
    }

    private func set(_ socket: Int32, _ level: Int32, _ option: Int32, _ value: Int) {
        var value = Int32(clamping: value)
        setsockopt(socket, level, option, &value, socklen_t(MemoryLayout<Int32>.size))
    }
}

extension ByteStream {
    package func setSendTimeout(_ timeout: Interval) {
        guard descriptor >= 0 else { return }
        var milliseconds = Int32(clamping: timeout.milliseconds)
        setsockopt(descriptor, Int32(IPPROTO_TCP), TCP_USER_TIMEOUT, &milliseconds, socklen_t(MemoryLayout<Int32>.size))
    }

    /// Changes `StreamSettings.keepAlive` for an open stream.
    package func setKeepAlive(_ seconds: Int) {
        var settings = StreamSettings()
        settings.keepAlive = seconds
        settings.setKeepAlive(number)
    }
}
