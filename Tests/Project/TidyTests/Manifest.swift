import Foundation
import TestKit

/// `Package.swift`, as SwiftPM reads it.
struct Manifest: Decodable {
    struct Target: Decodable {
        private enum CodingKeys: String, CodingKey {
            case fullName = "name"
            case path, exclude, dependencies
        }

        let fullName: String
        let path: String
        let exclude: [String]
        private let dependencies: [[String: [String?]]]

        /// The name by which sources import it.
        var name: String { Target.imported(fullName) }
        /// All targets and products that it may import.
        var uses: Set<String> { Set(dependencies.compactMap { $0.values.first?.first ?? nil }.map(Target.imported)) }

        private static func imported(_ name: String) -> String {
            name.hasPrefix("Vencejo") && name != "VencejoClient" ? String(name.dropFirst("Vencejo".count)) : name
        }
    }

    let targets: [Target]

    static let whole = Result { try Manifest(with: [:]) }

    init(with variables: [String: String]) throws {
        // SwiftPM keeps a lock for each path, so always use the same path.
        let scratch = Repository.root.appending(path: ".build/dump")
        let output = Pipe()
        let swift = try SpawnedProgram(
            [
                "swift", "package", "--ignore-lock", "--package-path", Checkout.root, "--scratch-path", scratch.path(),
                "dump-package",
            ],
            environment: ProcessInfo.processInfo.environment.filter { !$0.key.hasPrefix("VENCEJO_") }
                .merging(variables) { $1 },
            streams: [STDOUT_FILENO: output.fileHandleForWriting.fileDescriptor]
        )
        try output.fileHandleForWriting.close()
        let data = output.fileHandleForReading.readDataToEndOfFile()
        swift.wait()
        self = try JSONDecoder().decode(Manifest.self, from: data)
    }

    subscript(name: String) -> Target? { targets.first { $0.name == name } }

    /// The targets that are declared with `pure`.
    static func pureTargets() throws -> Set<String> {
        Set(try Checkout.text("Package.swift").matches(of: /pure\(\s*"(\w+)"/).map { String($0.1) })
    }
}
