import Admin
import Glibc
import Logging

extension Logger {
    /// Logs the reason and exits immediately, without a drain. For failures after which continuing could break a
    /// guarantee. The default status, 70, is `EX_SOFTWARE` of sysexits.h.
    package func endProcess(_ reason: String, status: Int32 = 70) -> Never {
        critical("stopping at once", metadata: ["reason": "\(reason)"])
        LogOutput.standardError.flush()
        // `exit` would tear down OpenSSL under the other threads, and is not safe when several shards call it.
        _exit(status)
    }
}
