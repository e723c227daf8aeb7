// swift-tools-version: 6.2
import PackageDescription

// MARK: - Compiler settings
// docs/internals/building.md has the reasons for these flags.
// To try profile-guided optimization, Swift 6.3 needs `-Xfrontend -ir-profile-generate`, and no `-num-threads`.

/// Release builds: other modules call these on hot paths, and are optimized together with them.
let hot: Set = [
    "Access", "EventLoops", "FanOut", "HTTP", "Hubs", "JSON", "Locks", "LogFormat", "PeerProtocol", "Primitives",
    "RESP", "Raft", "Rooms", "Tracing", "WebSocket",
]
/// Release builds: these run once or mostly wait, so that optimizing them would only lengthen the build.
let cold: Set = [
    "AdminClient", "Backup", "BackupEngine", "ClusterConfiguration", "CommandKit", "Doctor", "ErasureTool", "Import",
    "NodeAccess", "NodeData", "NodeKit", "Provisioning", "Restore", "S3", "vencejo",
]
/// Release builds: the packages contain these, so they must run without a Swift installation.
let shipped: Set = ["bench", "vencejo"]
/// Debug builds with VENCEJO_OPTIMIZES: the full test run saves more time in these than optimizing them takes.
let busy: Set = [
    "Broker", "Detours", "DiskSimulation", "EventLoops", "FanOut", "HistoryChecker", "Hubs", "Keys", "LogFormat",
    "LogStorage", "PeerProtocol", "Placement", "Primitives", "RESP", "RESPServer", "Raft", "Rooms", "SWIM",
    "SimulationKit",
]
/// Debug builds: these are compiled file by file, which costs more the first time, but only seconds after an edit.
let large: Set = ["Broker", "Keys", "Sessions"]
/// Debug builds with VENCEJO_FUZZES: the fuzzers run little of these, so that only the others are optimized.
let barelyFuzzed: Set = ["Broker", "Hubs", "Placement", "Raft"]

func isSet(_ variable: String) -> Bool { Context.environment[variable] != nil }

/// Instruments the code for libFuzzer, and adds the program that scripts/fuzz runs.
let fuzzes = isSet("VENCEJO_FUZZES")
/// The compiler heeds only the last such flag, so this one must repeat SwiftPM's `--sanitize address`.
let fuzzSanitizers = "-sanitize=fuzzer,address"

@MainActor func settings(for name: String, isTest: Bool = false) -> [SwiftSetting] {
    // A deep script would overflow the stack of an unoptimized Lua. The thread sanitizer reports false races in
    // optimized code.
    let isBusy = fuzzes ? !barelyFuzzed.contains(name) : busy.contains(name) && isSet("VENCEJO_OPTIMIZES")
    let isOptimized = (name == "Lua" || isBusy) && !isSet("VENCEJO_SANITIZED")
    var debug = isOptimized ? ["-Osize", "-assert-config", "Debug"] : []
    // SwiftPM's own flag for debug information comes later, and would override one for the driver.
    if fuzzes { debug += [fuzzSanitizers, "-Xfrontend", "-gline-tables-only"] }
    if isOptimized || fuzzes || !large.contains(name) {
        debug += ["-wmo", "-disable-batch-mode", "-num-threads", "2", "-no-emit-module-separately-wmo"]
    }
    var release = ["-enforce-exclusivity=unchecked", "-cross-module-optimization"]
    release += ["-Xfrontend", "-function-sections", "-Xfrontend", "-internalize-at-link"]
    if hot.contains(name) { release.append("-enable-testing") }
    if cold.contains(name) { release.append("-Onone") }
    if shipped.contains(name) { release.append("-static-stdlib") }

    var settings: [SwiftSetting] = [
        .enableUpcomingFeature("ExistentialAny"),
        .unsafeFlags(debug, .when(configuration: .debug)), .unsafeFlags(release, .when(configuration: .release)),
    ]
    // Depending on the order of a suite's files, the compiler attributes Glibc's structs to a C module of NIO.
    if !isTest { settings.append(.enableUpcomingFeature("MemberImportVisibility")) }
    // The new warnings of another compiler must not break a user's build.
    #if compiler(>=6.3) && compiler(<6.4)
        settings.append(.treatAllWarnings(as: .error))
    #endif
    return settings
}

let fastLinking = LinkerSetting.unsafeFlags(["-use-ld=lld"], .when(configuration: .debug))
let staticLinking = LinkerSetting.unsafeFlags(
    ["-static-stdlib", "-Xlinker", "--no-export-dynamic", "-Xlinker", "--icf=safe"],
    .when(configuration: .release)
)

// MARK: - Kinds of targets

/// What each target uses directly. It may also import whatever those use.
var uses: [String: [String]] = [:]

/// Has no I/O, clock, randomness or tasks, which `TidyTests` checks.
@MainActor func pure(_ name: String, _ used: [String] = []) -> Target {
    shell(name, used)
}

/// Gives a core its sockets, disks and clock.
@MainActor func shell(_ name: String, _ used: [String] = []) -> Target {
    uses[name] = used
    return .target(name: name, swiftSettings: settings(for: name))
}

@MainActor func program(_ name: String, _ used: [String], path: String? = nil, files: [String] = []) -> Target {
    uses[name] = used
    let linking = shipped.contains(name) ? [fastLinking, staticLinking] : [fastLinking]
    let settings = settings(for: name)
    return .executableTarget(name: name, path: path, exclude: files, swiftSettings: settings, linkerSettings: linking)
}

@MainActor func suite(_ name: String, _ used: [String], files: [String] = []) -> Target {
    uses[name] = used
    let settings = settings(for: name, isTest: true)
    return .testTarget(name: name, exclude: files, swiftSettings: settings, linkerSettings: [fastLinking])
}

func system(_ name: String, _ library: String, debian: String) -> Target {
    .systemLibrary(name: name, pkgConfig: library, providers: [.apt([debian])])
}

// MARK: - Targets by folder, from the bottom floor up (ARCHITECTURE.md)

var targets: [String: [Target]] = [:]

targets["Sources/Foundations"] = [
    .target(name: "CCurl"),
    system("CLZ4", "liblz4", debian: "liblz4-dev"),
    system("COpenSSL", "openssl", debian: "libssl-dev"),
    .target(name: "CPosixShims"),
    system("CZLib", "zlib", debian: "zlib1g-dev"),
    shell("Locks"),
    pure("TOML"),
    pure("Primitives", ["CPosixShims", "DequeModule"]),
    shell("SystemOpenSSL", ["COpenSSL"]),
    shell("EventLoops", ["Locks", "NIOCore", "Primitives", "SystemOpenSSL"]),
    pure("HTTP", ["Primitives"]),
    pure("JSON", ["Primitives"]),
    pure("RESP", ["Primitives"]),
    shell("Channels", ["EventLoops", "NIOPosix"]),
]
targets["Sources/Consensus"] = [
    pure("Detours", ["Primitives"]),
    pure("Placement", ["Primitives"]),
    pure("Raft", ["Primitives"]),
    pure("SWIM", ["Primitives"]),
    shell("Cluster", ["Detours", "EventLoops", "Logging", "SWIM"]),
]
targets["Sources/Storage"] = [
    pure("BackupFormat", ["Primitives"]),
    pure("LogFormat", ["CLZ4", "Primitives"]),
    shell("LogStorage", ["BackupFormat", "Locks", "LogFormat"]),
]
targets["Sources/StateMachines"] = [
    pure("Lua", ["Primitives"]),
    pure("Rooms", ["JSON"]),
    pure("Keys", ["Lua", "RESP"]),
]
targets["Sources/Messaging"] = [
    pure("FanOut"),
    pure("HistoryChecker", ["Primitives"]),
    pure("Hubs", ["Rooms"]),
    pure("PostgresOutbox", ["Hubs"]),
    pure("Tracing", ["JSON", "Rooms"]),
    pure("PeerProtocol", ["Keys", "Placement", "Raft", "Rooms"]),
    pure("Broker", ["BackupFormat", "Hubs", "JSON", "PeerProtocol"]),
]
targets["Sources/Web"] = [
    pure("Access", ["ClientProtocol", "Rooms"]),
    pure("ClientProtocol", ["JSON"]),
    shell("HTTPClient", ["CCurl", "EventLoops", "HTTP"]),
    pure("WebSocket", ["CZLib", "HTTP"]),
    pure("Sessions", ["Access", "FanOut", "Hubs", "PostgresOutbox", "Tracing", "WebSocket"]),
    shell("Tokens", ["Access", "Locks", "SystemOpenSSL"]),
    shell("VencejoClient", ["Channels", "ClientProtocol", "WebSocket"]),
    shell("Gateway", ["HTTPClient", "Sessions", "Tokens"]),
]
targets["Sources/Redis"] = [
    shell("RESPServer", ["FanOut", "Hubs", "Keys", "Locks", "Tracing"]),
    pure("RedisBackplane", ["Hubs", "JSON", "RESP"]),
    shell("RESPGateway", ["EventLoops", "RESPServer"]),
    shell("RedisAdapter", ["EventLoops", "RedisBackplane"]),
]
targets["Sources/Server"] = [
    .target(name: "Assets", exclude: ["Console", "chat.html", "outbox.js"]),
    shell("ClusterConfiguration", ["HTTP", "JSON", "RESP", "SWIM", "TOML"]),
    shell("Admin", ["Access", "CZLib", "Channels", "HTTP", "Logging", "Tracing"]),
    shell("BackupLogs", ["Broker", "LogStorage", "SystemOpenSSL"]),
    shell("BackupEngine", ["Admin", "BackupLogs", "ClusterConfiguration", "Sessions"]),
    shell("Erasure", ["Admin", "Broker", "ClientProtocol", "ClusterConfiguration", "LogStorage", "Sessions"]),
    shell("RedisTakeover", ["Admin", "Broker", "ClusterConfiguration", "RedisBackplane"]),
    shell("Postgres", ["EventLoops", "PostgresOutbox"]),
    shell("NodeKit", ["Admin", "Broker", "ClusterConfiguration"]),
    shell("NodeLimits", ["Cluster", "Gateway", "LogStorage", "NodeKit", "RESPGateway"]),
    shell("NodeSettings", ["NodeLimits"]),
    shell("NodeAccess", ["NodeSettings"]),
    shell("NodeData", ["BackupEngine", "NodeSettings"]),
    shell("NodeMonitoring", ["NodeAccess", "NodeData"]),
    shell("Node", ["Assets", "Erasure", "NodeMonitoring", "Postgres", "RedisAdapter", "RedisTakeover"]),
]
targets["Sources/Tools"] = [
    shell("CommandKit", ["LogStorage"]),
    pure("RedisImport", ["Keys"]),
    shell("AdminClient", ["Admin", "ClusterConfiguration", "VencejoClient"]),
    shell("Provisioning", ["ClusterConfiguration", "CommandKit", "SystemOpenSSL"]),
    shell("Import", ["AdminClient", "CommandKit", "RedisImport"]),
    shell("S3", ["ClusterConfiguration", "CommandKit", "HTTPClient"]),
    shell("Backup", ["AdminClient", "BackupEngine", "CommandKit", "S3"]),
    shell("Doctor", ["Import", "NodeMonitoring", "Postgres"]),
    shell("ErasureTool", ["AdminClient", "CommandKit", "Erasure"]),
    shell("Restore", ["Backup", "ErasureTool", "Import"]),
    program("vencejo", ["ArgumentParser", "Doctor", "Node", "Provisioning", "Restore"]),
]

targets["Tests/Foundations"] = [
    suite("EventLoopsTests", ["EventLoops", "TestKit"]),
    suite("PrimitivesTests", ["Primitives"]),
    suite("RESPTests", ["RESP"]),
    suite("SystemOpenSSLTests", ["SystemOpenSSL", "TestKit"]),
    suite("TOMLTests", ["Primitives", "TOML", "TestKit"]),
]
targets["Tests/Consensus"] = [
    suite("GossipTests", ["TestKit", "vencejo"]),
    suite("MeshTests", ["Cluster", "PeerProtocol", "TestKit"]),
    suite("PlacementTests", ["Placement"]),
    suite("RaftTests", ["Raft", "TestKit"], files: ["Scripts"]),
    suite("SWIMTests", ["SWIM", "TestKit"]),
]
targets["Tests/Storage"] = [
    suite("BackupFormatTests", ["BackupFormat"]),
    suite("LogStorageTests", ["DiskSimulation", "TestKit"]),
]
targets["Tests/StateMachines"] = [
    suite("KeysTests", ["Keys", "TestKit"]),
    suite("LuaTests", ["Lua", "TestKit"], files: ["Answers"]),
    suite("RoomsTests", ["Rooms"]),
]
targets["Tests/Messaging"] = [
    suite("BrokerTests", ["Broker", "PostgresOutbox", "TestKit"]),
    suite("FanOutTests", ["FanOut", "Primitives"]),
    suite("HistoryCheckerTests", ["HistoryChecker", "TestKit"]),
    suite("PeerProtocolTests", ["PeerSamples"]),
]
targets["Tests/Web"] = [
    suite("ClientProtocolTests", ["ClientProtocol", "TestKit"]),
    suite("GatewayTests", ["Gateway", "TestKit", "VencejoClient"]),
    suite("TokensTests", ["Tokens"], files: ["Signed"]),
    suite("WebSocketTests", ["TestKit", "WebSocket"]),
]
targets["Tests/Redis"] = [
    shell("LocalRESP", ["RESPGateway"]),
    program("resp-test-server", ["LocalRESP"], path: "Tests/Redis/RESPTestServer"),
    suite("RESPServerTests", ["LocalRESP", "TestKit"]),
    suite("RedisAdapterTests", ["TestKit", "vencejo"]),
    suite("RedisBackplaneTests", ["Keys", "RedisBackplane"]),
]
targets["Tests/Server"] = [
    suite("AdminTests", ["Admin", "TestKit"]),
    suite("ClusterConfigurationTests", ["ClusterConfiguration", "TestKit"]),
    suite("ClusterTests", ["DiskSimulation", "ServerKit", "bench", "vencejo"], files: ["Clients", "Releases"]),
    suite("NodeTests", ["Node", "ServerKit"]),
]
targets["Tests/Tools"] = [
    suite("RedisImportTests", ["RedisImport"]),
    suite("ToolsTests", ["ServerKit", "vencejo"]),
]
targets["Tests/Fuzzing"] = [
    shell(
        "Harnesses",
        ["BackupLogs", "DiskSimulation", "PeerSamples", "RedisImport", "SWIM", "TOML", "Tokens", "WebSocket"]
    ),
    suite("FuzzingTests", ["Harnesses"]),
]
if fuzzes {
    let fuzz = program("fuzz", ["Harnesses"], path: "Tests/Fuzzing/Fuzz")
    fuzz.linkerSettings?.append(.unsafeFlags([fuzzSanitizers]))
    targets["Tests/Fuzzing"]?.append(fuzz)
}
targets["Tests/Support"] = [
    .target(name: "CTestLimits"),
    shell("PeerSamples", ["PeerProtocol"]),
    shell("TestKit", ["CPosixShims", "CTestLimits", "Locks"]),
    // It has no tests. As a library, its `@testable` imports would break `swift build -c release`.
    suite("ServerKit", ["Backup", "Node", "TestKit"]),
]
targets["Tests/Simulation"] = [
    shell("DiskSimulation", ["LogStorage"]),
    shell("SimulationKit", ["BackupLogs", "Detours", "DiskSimulation", "HistoryChecker", "RESPServer", "Sessions"]),
    program("simulate", ["ArgumentParser", "SimulationKit"], path: "Tests/Simulation/Simulate"),
    suite("SimulationTests", ["SimulationKit", "TestKit"]),
]
targets["Tests/Project"] = [
    suite("BenchTests", ["bench"]),
    suite("TidyTests", ["TestKit"]),
]

targets[""] = [
    program(
        "bench",
        ["ArgumentParser", "COpenSSL", "Histogram", "HistoryChecker", "Locks", "RESP", "WebSocket"],
        path: "bench",
        files: ["Counts/recorded.json", "Counts/Libraries"]
    )
]

// MARK: - Assembly

let package = Package(
    name: "vencejo",
    products: [
        .executable(name: "vencejo", targets: ["vencejo"]),
        .executable(name: "bench", targets: ["bench"]),
        .library(name: "VencejoClient", targets: ["VencejoClient"]),
    ],
    dependencies: [
        .package(url: "https://github.com/apple/swift-nio", from: "2.101.2"),
        .package(url: "https://github.com/apple/swift-collections", from: "1.6.0"),
        .package(url: "https://github.com/apple/swift-log", from: "1.16.2"),
        .package(url: "https://github.com/apple/swift-argument-parser", from: "1.8.2"),
        .package(url: "https://github.com/HdrHistogram/hdrhistogram-swift", from: "0.2.0"),
    ],
    cLanguageStandard: .gnu2x
)
let packageOfProduct = [
    "NIOCore": "swift-nio", "NIOPosix": "swift-nio", "DequeModule": "swift-collections", "Logging": "swift-log",
    "ArgumentParser": "swift-argument-parser", "Histogram": "hdrhistogram-swift",
]

// Without the Redis adapter, the program has cluster and standalone mode only.
let withoutRedis = isSet("VENCEJO_WITHOUT_REDIS")
let omitted: Set<String> =
    withoutRedis ? ["RedisBackplane", "RedisAdapter", "RedisTakeover", "RedisBackplaneTests", "RedisAdapterTests"] : []

/// These names and all that they use, directly or not.
@MainActor func closure(_ names: [String]) -> Set<String> {
    var (found, waiting) = (omitted, names)
    while let name = waiting.popLast() {
        if found.insert(name).inserted { waiting += uses[name] ?? [] }
    }
    return found.subtracting(omitted)
}

// Restricts the package to some suites, such as "MeshTests,GatewayTests", so that only what they need is built.
let suites = Context.environment["VENCEJO_SUITES"]?.split(separator: ",").map(String.init)
let wanted = closure(suites ?? Array(uses.keys))

/// No target may have the name of one in an app that uses `VencejoClient`, even if the library does not need it. These
/// get a prefix, and an alias lets our sources import them without it. Add each new target that is not a suite.
let prefixed: Set = [
    "Assets", "BackupLogs", "CTestLimits", "Channels", "CommandKit", "Detours", "Erasure", "ErasureTool", "HTTP",
    "Harnesses", "JSON", "NodeAccess", "NodeData", "NodeKit", "NodeLimits", "NodeMonitoring", "NodeSettings",
    "PeerSamples", "Postgres", "PostgresOutbox", "RESPGateway", "S3", "TestKit",
]
@MainActor func fullName(_ name: String) -> String { prefixed.contains(name) ? "Vencejo" + name : name }

for (folder, list) in targets.sorted(by: { $0.key < $1.key }) {
    for target in list where wanted.contains(target.name) {
        target.path = target.path ?? "\(folder)/\(target.name)"
        // SwiftPM recompiles a target only when a listed dependency changes, but any of these may alter its types.
        target.dependencies = closure(uses[target.name] ?? []).sorted().map { name in
            packageOfProduct[name].map { .product(name: name, package: $0) } ?? .target(name: fullName(name))
        }
        let aliases = closure([target.name]).intersection(prefixed).sorted()
        target.swiftSettings?.append(.unsafeFlags(aliases.flatMap { ["-module-alias", "\($0)=\(fullName($0))"] }))
        if target.name == "Node" { target.exclude = [withoutRedis ? "RedisMode" : "WithoutRedis"] }
        target.name = fullName(target.name)
        package.targets.append(target)
    }
}
package.products.removeAll { !wanted.contains($0.name) }
