import Testing

/// The entry point of the test bundle, which SwiftPM finds by this file's name.
///
/// Without it, SwiftPM looks for XCTest cases in the index store, which every build would then have to write.
@main
enum TestRunner {
    static func main() async {
        // `swift test` also starts the bundle for XCTest, which no test uses.
        guard CommandLine.arguments.contains("swift-testing") else { return }
        await Testing.__swiftPMEntryPoint() as Never
    }
}
