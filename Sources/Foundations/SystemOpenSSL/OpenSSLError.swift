import COpenSSL

/// An error from the system's OpenSSL.
package struct OpenSSLError: Error, Equatable, CustomStringConvertible {
    /// The function that failed, or the path of the file.
    package let function: String
    /// The first entry of the thread's error queue, e.g. `error:0308010C:digital envelope routines::unsupported`, or a
    /// sentence about the file.
    package let reason: String
    /// Which of a `TLSContext`'s files caused the error.
    package let file: File?

    package enum File: Sendable {
        case authorities, certificate, key
    }

    /// Reads and clears the thread's error queue.
    init(_ function: String) {
        self.function = function
        file = nil
        let code = ERR_get_error()
        if code == 0 {
            reason = "no reason given"
        } else {
            var text = [CChar](repeating: 0, count: 256)
            ERR_error_string_n(code, &text, text.count)
            reason = String(decoding: text.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
        }
        ERR_clear_error()
    }

    init(_ function: String, reason: String) {
        self.function = function
        self.reason = reason
        file = nil
    }

    /// A file cannot be used.
    init(_ file: File, _ path: String, reason: String? = nil) {
        let queued = OpenSSLError("")
        self.file = file
        function = path
        self.reason = reason ?? PEMFile.problem(path, needs: file == .key ? .key : .certificate) ?? queued.reason
    }

    package var description: String { "\(file == nil ? "OpenSSL " : "")\(function): \(reason)" }
}
