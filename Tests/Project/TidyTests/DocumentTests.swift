import Foundation
import TestKit
import Testing

@Suite struct DocumentTests {
    @Test("every release but the first opens with what to do before upgrading")
    func upgradeSteps() throws {
        let releases: [String] = try Checkout.text("CHANGELOG.md").components(separatedBy: "\n## ")
        #expect(releases.count > 2)
        for release in releases.dropFirst().dropLast() {
            let heading = release.components(separatedBy: "\n").first { $0.hasPrefix("### ") }
            #expect(heading == "### Before you upgrade", "\(release.prefix(5))")
        }
    }

    @Test("docs/openapi.yaml has every method of the HTTP API, and no other")
    func openAPI() throws {
        let source = try Checkout.text("Sources/Web/ClientProtocol/ServerAPI/ServerCall.swift").prefix { $0 != "}" }
        let methods = source.matches(of: /case (\w+)(?: = "(\w+)")?/).map { $0.2 ?? $0.1 }
        let paths = try Checkout.text("docs/openapi.yaml").matches(of: /\n  \/api\/(\w+):/).map { $0.1 }
        #expect(!methods.isEmpty && methods.sorted() == paths.sorted())
    }
}
