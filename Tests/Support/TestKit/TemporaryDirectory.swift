import Foundation

/// A new directory that is removed, with all that is in it, when this object is released.
package final class TemporaryDirectory: Sendable {
    package let path = FileManager.default.temporaryDirectory.path + "/vencejo-\(UUID())"

    package init() throws { try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true) }

    deinit { try? FileManager.default.removeItem(atPath: path) }

    /// Writes a file, creates the folders above it, and returns its full path.
    @discardableResult
    package func write(_ text: String, to name: String) throws -> String {
        let file = URL(filePath: "\(path)/\(name)")
        try FileManager.default.createDirectory(at: file.deletingLastPathComponent(), withIntermediateDirectories: true)
        try Data(text.utf8).write(to: file)
        return file.path
    }
}
