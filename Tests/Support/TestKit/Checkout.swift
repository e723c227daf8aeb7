import Foundation

/// The source tree that the tests were built from.
package enum Checkout {
    /// The folder of `Package.swift`.
    package static let root = "/" + #filePath.split(separator: "/").dropLast(4).joined(separator: "/")

    /// Reads a file, given its path from the root.
    package static func text(_ path: String) throws -> String {
        try String(contentsOfFile: "\(root)/\(path)", encoding: .utf8)
    }
}
