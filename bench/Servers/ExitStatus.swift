import Glibc

/// How a process has ended.
enum ExitStatus: CustomStringConvertible {
    case code(Int32)
    case signal(Int32)

    /// Decodes the result of `waitpid`.
    init(waitStatus: Int32) {
        let signal = waitStatus & 0x7f
        self = signal == 0 ? .code(waitStatus >> 8 & 0xff) : .signal(signal)
    }

    /// Waits until a child process has ended, and reaps it.
    @discardableResult
    static func wait(for child: pid_t) -> ExitStatus {
        var status: Int32 = 0
        while waitpid(child, &status, 0) < 0, errno == EINTR {}
        return ExitStatus(waitStatus: status)
    }

    /// The exit code that a shell would report.
    var shellCode: Int32 {
        switch self {
        case .code(let code): code
        case .signal(let signal): 128 + signal
        }
    }

    var description: String {
        switch self {
        case .code(let code): "exit code \(code)"
        case .signal(let signal): "killed by signal \(signal)"
        }
    }
}
