/// Feeds any bytes to a parser the way a node does. A crash, a hang or a failed precondition is a finding.
package struct Harness: Sendable {
    package static let all: [Harness] = [
        .respRequests, .respReplies, .rdb, .restore, .lua, .json, .jsonCommands, .protobuf, .webSocket, .http, .toml,
        .jwt, .peer, .gossip, .wal, .logFile, .roomSnapshot, .keySnapshot, .controlSnapshot, .backup, .tagFilter,
    ]

    package let name: String
    /// Test files and folders whose string literals are starting inputs, valid or not.
    package let literalSources: [String]
    /// Further starting inputs, all of which the parser accepts.
    package let samples: @Sendable () throws -> [[UInt8]]
    /// Throws if the parser refuses the input.
    package let run: @Sendable ([UInt8]) throws -> Void

    init(
        _ name: String,
        literalsIn sources: [String] = [],
        samples: @escaping @Sendable () throws -> [[UInt8]] = { [] },
        run: @escaping @Sendable ([UInt8]) throws -> Void
    ) {
        self.name = name
        literalSources = sources
        self.samples = samples
        self.run = run
    }

    package func literals() throws -> [[UInt8]] { try literalSources.flatMap(TestLiterals.all) }

    package func accepts(_ input: [UInt8]) -> Bool { (try? run(input)) != nil }
}

/// The input is invalid or incomplete, and the parser has no error of its own for that.
struct Refusal: Error {}

/// Runs every parser, and throws if all of them do.
func anyOf(_ parsers: [() throws -> Void]) throws {
    guard parsers.count(where: { (try? $0()) != nil }) > 0 else { throw Refusal() }
}
