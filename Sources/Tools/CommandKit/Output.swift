import Glibc
import Locks

/// Writes whole lines to standard output and standard error, from any thread.
package enum Output {
    private static let lock = Lock(())

    /// Writes a line to standard output, unbuffered.
    package static func line(_ text: String = "") { write(text + "\n", to: STDOUT_FILENO) }

    /// Writes a line to standard error.
    package static func error(_ text: String) { write(text + "\n", to: STDERR_FILENO) }

    /// Writes text as it is. If writing fails, because the reader has gone, the rest is dropped.
    package static func write(_ text: String, to descriptor: Int32) {
        var text = text
        lock.withLock { _ in
            text.withUTF8 { bytes in
                var rest = UnsafeRawBufferPointer(bytes)
                while !rest.isEmpty {
                    let count = Glibc.write(descriptor, rest.baseAddress, rest.count)
                    if count < 0, errno == EINTR { continue }
                    guard count > 0 else { return }
                    rest = UnsafeRawBufferPointer(rebasing: rest[count...])
                }
            }
        }
    }
}

/// Terminal colours (ECMA-48 SGR). Off if the output is not a terminal or NO_COLOR is set.
package struct Style: Sendable {
    /// Foreground colours, which tell nodes apart, and text styles.
    package enum Ink: Int, Sendable {
        case red = 31
        case green = 32
        case yellow = 33
        case blue = 34
        case magenta = 35
        case cyan = 36
        case dim = 2
        case bold = 1
    }

    package let isOn: Bool

    /// Decides whether to use colours on `descriptor`, as described at https://no-color.org.
    package init(for descriptor: Int32) {
        let mute = ProcessEnvironment.all["NO_COLOR"].map { !$0.isEmpty } ?? false
        isOn = isatty(descriptor) == 1 && !mute
    }

    package func paint(_ text: String, _ ink: Ink) -> String { isOn ? "\u{1b}[\(ink.rawValue)m\(text)\u{1b}[0m" : text }

    /// The colour of the node with this index.
    package static func ink(ofNode index: Int) -> Ink { [.cyan, .magenta, .yellow, .green, .blue][index % 5] }
}
