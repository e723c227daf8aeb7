import Foundation
import TestKit
import Testing

@Suite struct DocumentTests {
    private func rows(_ text: String, after heading: String) -> [[String]] {
        guard let section = text.components(separatedBy: "\n## ").first(where: { $0.hasPrefix(heading) }) else {
            return []
        }
        return section.split(separator: "\n").filter { $0.hasPrefix("|") }.dropFirst(2).map { line in
            line.split(separator: "|", omittingEmptySubsequences: false).dropFirst().dropLast()
                .map { $0.trimmingCharacters(in: .whitespaces) }
        }
    }

    @Test(
        "semantics.md says for every class and mode what is durable, ordered, lost, repeated and replayed"
    )
    func semantics() throws {
        let text = try Checkout.text("docs/reference/semantics.md")
        let table = rows(text, after: "Durability, order, loss, duplicates, replay")
        #expect(table.allSatisfy { $0.count == 7 && $0.allSatisfy { !$0.isEmpty } })
        func has(_ deliveryClass: String, _ mode: String) -> Bool {
            table.contains { $0[0].contains("`\(deliveryClass)`") && $0[1].contains(mode) }
        }
        for deliveryClass in ["best_effort", "guaranteed", "retained"] {
            for mode in ["cluster", "standalone", "redis"] {
                #expect(has(deliveryClass, mode), "\(deliveryClass) in mode \(mode)")
            }
        }
        let shim = try #require(table.first { $0[0].contains("RESP") })
        #expect(shim[4].contains("at most once without retention"))
    }

    @Test("docs/openapi.yaml has every method of the HTTP API, and no other")
    func openAPI() throws {
        let source = try Checkout.text("Sources/Web/ClientProtocol/ServerAPI/ServerCall.swift").prefix { $0 != "}" }
        let methods = source.matches(of: /case (\w+)(?: = "(\w+)")?/).map { $0.2 ?? $0.1 }
        let paths = try Checkout.text("docs/openapi.yaml").matches(of: /\n  \/api\/(\w+):/).map { $0.1 }
        #expect(!methods.isEmpty && methods.sorted() == paths.sorted())
    }

    @Test("README's commands, files and subcommands exist")
    func readme() throws {
        let text = try Checkout.text("README.md")
        for file in ["docs/reference/semantics.md", "ARCHITECTURE.md", "cluster.toml"] {
            #expect(text.contains("(\(file))") && Repository.exists(file))
        }
        for script in ["scripts/cluster", "scripts/test"] {
            #expect(text.contains("\n\(script)\n") && Repository.exists(script))
        }
    }
}
