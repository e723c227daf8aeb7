import Glibc

/// Writes the small files that the commands for local nodes generate.
enum TextFile {
    struct Failure: Error, CustomStringConvertible {
        let description: String

        init(path: String) { description = "cannot write \(path): \(String(cString: strerror(errno)))" }
    }

    static func write(_ text: String, to path: String) throws(Failure) {
        guard let file = fopen(path, "we") else { throw Failure(path: path) }
        let written = fwrite(Array(text.utf8), 1, text.utf8.count, file)
        guard fclose(file) == 0, written == text.utf8.count else { throw Failure(path: path) }
    }
}
