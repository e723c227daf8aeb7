import Admin
import Glibc
import Logging

extension Logger {
    /// Exits immediately, because continuing could break a guarantee.
    package func endProcess(_ reason: String, status: Int32 = 70) -> Never {
        critical("stopping at once", metadata: ["reason": "\(reason)"])
        LogOutput.standardError.flush()
        // `exit` would tear down OpenSSL under the other threads, and is not safe when several shards call it.
        _exit(status)
    }
}
