// swift-tools-version: 6.2
import PackageDescription

// The manifest reflects the architecture: `pure` targets use no NIO, no Foundation, no clock and no randomness, and
// `shell` targets give a core its sockets, disks and clock. `TidyTests` checks the import rules.

let warningsAsErrors = Context.environment["VENCEJO_WARNINGS_AS_ERRORS"] != nil
// Leaves the Redis adapter out: the program then has cluster and standalone mode only.
let withoutRedis = Context.environment["VENCEJO_WITHOUT_REDIS"] != nil

// Other packages may depend on this one, for `VencejoClient`. SwiftPM allows no unsafe flags there, and builds it in a
// folder of this name.
let isDependency = Context.packageDirectory.split(separator: "/").dropLast().last == "checkouts"
func unsafe(_ flags: [String], _ configuration: BuildConfiguration) -> [SwiftSetting] {
    isDependency ? [] : [.unsafeFlags(flags, .when(configuration: configuration))]
}

let common: [SwiftSetting] =
    [
        .swiftLanguageMode(.v6),
        .enableUpcomingFeature("ExistentialAny"),
        .enableUpcomingFeature("MemberImportVisibility"),
    ]
    // Exclusivity is checked in debug builds, where the tests run; in release it costs 2 to 3 % of a publish.
    // Optimizing across modules saves a fifth of the time of GET and XADD.
    + unsafe(["-enforce-exclusivity=unchecked", "-cross-module-optimization"], .release)
    // Lets the linker drop unused functions and fold identical ones.
    + unsafe(["-Xfrontend", "-function-sections", "-Xfrontend", "-internalize-at-link"], .release)
    + (warningsAsErrors ? [.treatAllWarnings(as: .error)] : [])

// The shipped binary needs no Swift installation, and calls the runtime directly, which makes each command slightly
// faster.
let withRuntime = unsafe(["-static-stdlib"], .release)

// Debug builds compile in two thirds of the time of a release build, and rebuild in seconds after a change. Their cores
// are several times slower, which a few clients do not notice, but the tests do: they are mostly CPU-bound. With
// VENCEJO_OPTIMIZES, debug builds optimize the cores, and keep their assertions. Not for the thread sanitizer, which
// does not see the Swift runtime's reference counting: once reads of an array are inlined, it reports its copies as
// races.
let isSanitized = Context.environment["VENCEJO_SANITIZED"] != nil
let optimizedInDebug =
    isSanitized
    ? [] : unsafe(["-O", "-whole-module-optimization", "-num-threads", "2", "-assert-config", "Debug"], .debug)
let optimized = Context.environment["VENCEJO_OPTIMIZES"] == nil ? [] : optimizedInDebug

// For code that runs once or mostly waits, where optimizing would only lengthen the build.
let unoptimized = unsafe(["-Onone"], .release)

func pure(
    _ name: String,
    _ dependencies: [Target.Dependency] = [],
    _ more: [SwiftSetting] = optimized
) -> Target {
    .target(
        name: name,
        dependencies: dependencies + [.product(name: "DequeModule", package: "swift-collections")],
        swiftSettings: common + more
    )
}

func shell(_ name: String, _ dependencies: [Target.Dependency], _ more: [SwiftSetting] = []) -> Target {
    .target(name: name, dependencies: dependencies, swiftSettings: common + more)
}

// A full test run compiles each suite as a whole module. That is faster, because test macros are expanded once instead
// of twice, but it slows down incremental builds.
let inOnePiece =
    optimized.isEmpty
    ? [] : unsafe(["-whole-module-optimization", "-num-threads", "2", "-no-emit-module-separately-wmo"], .debug)

/// A target that compiles files into the binary.
func embedding(_ files: [String], as name: String) -> Target {
    .target(name: name, resources: files.map { .embedInCode($0) }, swiftSettings: common + unoptimized)
}

func tests(_ name: String, _ dependencies: [Target.Dependency], resources: [Resource] = []) -> Target {
    // Depending on the order of its files, the compiler attributes Glibc's structs to a C module of NIO.
    let usesNIO = dependencies.contains { if case .productItem("NIOCore", _, _, _) = $0 { true } else { false } }
    let imports = usesNIO ? unsafe(["-disable-upcoming-feature", "MemberImportVisibility"], .debug) : []
    return .testTarget(
        name: name,
        dependencies: dependencies,
        resources: resources,
        swiftSettings: common + inOnePiece + imports
    )
}

let nioCore: Target.Dependency = .product(name: "NIOCore", package: "swift-nio")
let nioPosix: Target.Dependency = .product(name: "NIOPosix", package: "swift-nio")
let logging: Target.Dependency = .product(name: "Logging", package: "swift-log")
let collections: Target.Dependency = .product(name: "DequeModule", package: "swift-collections")
let histogram: Target.Dependency = .product(name: "Histogram", package: "hdrhistogram-swift")

/// Places targets in `Sources/<name>` and their tests in `Tests/<name>`.
func folder(_ name: String, _ targets: [Target]) -> [Target] {
    for target in targets where target.path == nil {
        target.path = "\(target.isTest ? "Tests" : "Sources")/\(name)/\(target.name)"
    }
    return targets
}

var targets: [Target] = []

// System libraries, bytes, locks, event loops and TLS.
targets += folder(
    "Foundations",
    [
        .systemLibrary(name: "COpenSSL", pkgConfig: "openssl", providers: [.apt(["libssl-dev"])]),
        .systemLibrary(name: "CLZ4", pkgConfig: "liblz4", providers: [.apt(["liblz4-dev"])]),
        .systemLibrary(name: "CZLib", pkgConfig: "zlib", providers: [.apt(["zlib1g-dev"])]),
        .target(name: "CPosixShims"),
        .target(name: "CFileBirth"),
        // Needs the headers of libcurl4-openssl-dev. It loads libcurl at run time; SystemOpenSSL links OpenSSL for it.
        .target(name: "CCurl"),
        pure("Primitives", ["CPosixShims"]),
        shell("Locks", []),
        pure("TOML"),
        shell("SystemOpenSSL", ["COpenSSL"]),
        shell("HostNames", ["Primitives", nioCore, nioPosix]),
        shell("EventLoops", ["HostNames", "Locks", "Primitives", "CPosixShims", nioCore, collections], optimized),
        shell("ChannelTLS", ["Primitives", "SystemOpenSSL", nioCore]),
        tests("PrimitivesTests", ["Primitives"]),
        tests("TOMLTests", ["Checkout", "Effort", "TOML", "Primitives"]),
        tests("SystemOpenSSLTests", ["Certificates", "SystemOpenSSL"]),
        tests("EventLoopsTests", ["Locks", "Sandbox", "EventLoops", "Primitives", nioCore, nioPosix]),
    ]
)

// How nodes find each other, talk and agree.
targets += folder(
    "Consensus",
    [
        pure("Raft", ["Primitives"]),
        pure("Placement", ["Primitives"]),
        pure("SWIM", ["Primitives"]),
        pure("PeerProtocol", ["Primitives", "Raft", "Placement", "Rooms", "Keys"]),
        shell(
            "Cluster",
            [
                "Locks", "Primitives", "PeerProtocol", "SWIM", "EventLoops", "HostNames", "SystemOpenSSL", nioCore,
                logging,
            ]
        ),
        tests("RaftTests", ["OwnThread", "Raft", "Primitives"], resources: [.copy("Scripts")]),
        tests("PeerProtocolTests", ["PeerProtocol", "Raft", "Rooms", "Keys", "Primitives"]),
        tests(
            "MeshTests",
            [
                "Locks", "OwnThread", "Certificates", "Cluster", "EventLoops", "PeerProtocol", "Raft", "Rooms",
                "Primitives", "SystemOpenSSL", nioCore, nioPosix, logging,
            ]
        ),
        tests(
            "GossipTests",
            [
                "Locks", "OwnThread", "Admin", "Cluster", "ClusterConfiguration", "EventLoops", "Node", "Primitives",
                "SWIM", "AdminClient", "vencejo", nioCore, logging,
            ]
        ),
        tests("PlacementTests", ["Placement", "Primitives"]),
        tests("SWIMTests", ["Effort", "OwnThread", "SWIM", "Primitives"]),
    ]
)

// The log on disk, and backups.
targets += folder(
    "Storage",
    [
        pure("LogFormat", ["Primitives", "CLZ4"]),
        pure("BackupFormat", ["Primitives"]),
        shell("LogStorage", ["Locks", "Primitives", "LogFormat", "BackupFormat", "CPosixShims"], optimized),
        shell(
            "BackupEngine",
            [
                "Admin", "BackupFormat", "Broker", "ClusterConfiguration", "Console", "EventLoops", "Hubs", "Keys",
                "Locks", "LogFormat", "LogStorage", "PeerProtocol", "Primitives", "Rooms", "SystemOpenSSL", logging,
            ]
        ),
        shell(
            "Backup",
            [
                "Admin", "AdminClient", "BackupEngine", "BackupFormat", "CPosixShims", "ClusterConfiguration",
                "Console", "EventLoops", "Locks", "LogStorage", "Primitives", "SystemOpenSSL",
            ],
            unoptimized
        ),
        shell(
            "Restore",
            [
                "Admin", "AdminClient", "Backup", "BackupEngine", "ClientProtocol", "ClusterConfiguration", "Console",
                "EventLoops", "Import", "Locks", "LogStorage", "Primitives", "RESP", "Rooms", "SystemOpenSSL",
                "VencejoClient",
            ],
            unoptimized
        ),
        tests("BackupFormatTests", ["BackupFormat", "Primitives"]),
        tests(
            "LogStorageTests",
            [
                "Effort", "Locks", "OwnThread", "Sandbox", "LogStorage", "LogFormat", "BackupFormat", "DiskSimulation",
                "Primitives",
            ]
        ),
    ]
)

// Rooms: their state, their subscribers, and the broker that replicates them.
targets += folder(
    "Messaging",
    [
        pure("FanOut"),
        pure("Rooms", ["Primitives"]),
        pure("Tracing", ["Primitives", "ClientProtocol", "Rooms"]),
        pure("Hubs", ["Primitives", "PeerProtocol", "Rooms", "Keys"]),
        pure(
            "Broker",
            [
                "Primitives", "BackupFormat", "PeerProtocol", "Raft", "Placement", "Rooms", "Keys", "RESP",
                "ClientProtocol", "Hubs",
            ]
        ),
        pure("HistoryChecker", ["Primitives"]),
        tests("FanOutTests", ["FanOut", "Primitives"]),
        tests("RoomsTests", ["Rooms", "Primitives"]),
        tests(
            "BrokerTests",
            [
                "Effort", "OwnThread", "Hubs", "BackupFormat", "Broker", "Placement", "PeerProtocol", "Rooms", "Raft",
                "Keys",
                "Primitives",
            ]
        ),
        tests("HistoryCheckerTests", ["Effort", "HistoryChecker", "Primitives"]),
    ]
)

// Serving Redis clients, running on an external Redis, and migrating from one.
targets += folder(
    "Redis",
    [
        pure("RESP", ["Primitives"]),
        // Always optimized: the calls of a deep script would not fit on the stack.
        pure("Lua", ["Primitives"], optimizedInDebug),
        pure("Keys", ["Primitives", "RESP", "Lua"]),
        pure("RedisImport", ["Primitives", "RESP", "Keys"], []),
        // Pure except for the lock around what a node's shards share.
        shell(
            "RESPServer",
            [
                "FanOut", "Locks", "Primitives", "Tracing", "ClientProtocol", "RESP", "Keys", "Hubs", "Rooms",
                collections,
            ],
            optimized
        ),
        pure(
            "RedisBackplane",
            ["Primitives", "RESP", "ClientProtocol", "PeerProtocol", "Rooms", "Hubs"],
            []
        ),
        shell(
            "RedisAdapter",
            [
                "Primitives", "RESP", "RedisBackplane", "Hubs", "EventLoops", "SystemOpenSSL", nioCore, collections,
            ]
        ),
        shell(
            "RedisTakeover",
            [
                "Admin", "Broker", "ClusterConfiguration", "EventLoops", "Hubs", "Locks", "PeerProtocol", "Primitives",
                "RESP", "RedisBackplane", "Rooms",
            ]
        ),
        shell(
            "Import",
            [
                "AdminClient", "ClusterConfiguration", "Console", "EventLoops", "Locks", "LogStorage", "Primitives",
                "RESP", "RedisImport", "SystemOpenSSL",
            ],
            unoptimized
        ),
        .target(
            name: "RedisProcess",
            dependencies: ["Checkout", "Locks"],
            path: "Tests/Redis/RedisProcess",
            swiftSettings: common
        ),
        .target(
            name: "LocalRESP",
            dependencies: [
                "Gateway", "Hubs", "EventLoops", "Keys", "Primitives", "RESPServer", "Rooms", "SystemOpenSSL", nioCore,
            ],
            path: "Tests/Redis/LocalRESP",
            swiftSettings: common
        ),
        .executableTarget(
            name: "resp-test-server",
            dependencies: ["LocalRESP", "RESPServer"],
            path: "Tests/Redis/RESPTestServer",
            swiftSettings: common
        ),
        tests("RESPTests", ["RESP", "Primitives"]),
        tests(
            "LuaTests",
            ["Lua", "OwnThread", "RedisProcess", "Primitives"],
            resources: [.copy("Answers")]
        ),
        tests("KeysTests", ["Effort", "Keys", "RESP", "Primitives"]),
        tests("RedisImportTests", ["RedisImport", "Keys", "RESP", "Primitives"]),
        tests(
            "RedisAdapterTests",
            [
                "Locks", "OwnThread", "Certificates", "RedisProcess", "RedisAdapter", "RedisBackplane", "RESP",
                "Hubs", "SystemOpenSSL", "PeerProtocol",
                "Rooms", "EventLoops", "Primitives", "vencejo", nioCore,
            ]
        ),
        tests(
            "RESPServerTests",
            [
                "Checkout", "Effort", "Locks", "OwnThread", "LocalRESP", "RedisProcess", "RESPServer", "Hubs", "Keys",
                "Rooms",
                "Primitives",
            ]
        ),
        tests(
            "RedisBackplaneTests",
            ["RedisBackplane", "RESP", "Hubs", "Keys", "PeerProtocol", "Rooms", "Primitives"]
        ),
    ]
)

// Serving browsers and backends.
targets += folder(
    "Web",
    [
        pure("WebSocket", ["Primitives", "CZLib"], []),
        pure("ClientProtocol", ["Primitives"], []),
        pure("Access", ["Primitives", "Rooms"]),
        pure(
            "Sessions",
            ["Tracing", "Access", "FanOut", "Primitives", "WebSocket", "ClientProtocol", "Hubs", "Rooms"],
            []
        ),
        embedding(["outbox.js"], as: "Outbox"),
        embedding(["chat.html"], as: "ChatPage"),
        shell("Tokens", ["Locks", "Primitives", "ClientProtocol", "Rooms", "Access", "SystemOpenSSL"]),
        shell(
            "HTTPClient",
            [
                "HostNames", "CCurl", "Locks", "Primitives", "WebSocket", "EventLoops", "SystemOpenSSL", nioCore,
                collections,
            ]
        ),
        shell(
            "Gateway",
            [
                "Access", "ClientProtocol", "EventLoops", "HTTPClient", "Hubs", "Locks", "Primitives", "RESPServer",
                "Rooms",
                "Sessions", "SystemOpenSSL", "Tokens", "WebSocket",
                nioCore,
            ]
        ),
        shell(
            "VencejoClient",
            [
                "HostNames", "ChannelTLS", "Primitives", "WebSocket", "ClientProtocol", "Rooms", "SystemOpenSSL",
                nioCore, nioPosix,
                collections,
            ]
        ),
        tests("WebSocketTests", ["Effort", "WebSocket", "Primitives"]),
        tests("ClientProtocolTests", ["Effort", "ClientProtocol", "Primitives"]),
        tests(
            "TokensTests",
            ["Tokens", "Access", "ClientProtocol", "Rooms", "SystemOpenSSL", "Primitives"],
            resources: [.copy("Signed")]
        ),
        tests(
            "GatewayTests",
            [
                "HostNames", "Access", "Certificates", "OwnThread", "Gateway", "HTTPClient", "Locks", "Sessions",
                "SystemOpenSSL",
                "VencejoClient", "Hubs", "Rooms",
                "ClientProtocol",
                "WebSocket", "EventLoops", "Primitives",
                nioCore, nioPosix,
            ]
        ),
    ]
)

// The node and its command line.
targets += folder(
    "Server",
    [
        // Runs once, at startup. Its list of settings would take the optimizer a minute.
        shell(
            "ClusterConfiguration",
            ["Primitives", "RESP", "SWIM", "TOML", "WebSocket"],
            unoptimized
        ),
        shell(
            "Admin",
            [
                "Access", "ChannelTLS", "ClientProtocol", "Locks", "Primitives", "Tracing", "PeerProtocol", "Rooms",
                "SystemOpenSSL", "WebSocket",
                logging, nioCore, nioPosix,
                .product(name: "NIOConcurrencyHelpers", package: "swift-nio"),
            ]
        ),
        embedding(
            [
                "index.html", "console.css", "icon.svg", "actions.js", "api.js", "clients.js", "cluster.js", "dom.js",
                "events.js", "format.js", "main.js", "metrics.js", "overview.js", "partitions.js", "permissions.js",
                "plot.js", "rooms.js",
            ],
            as: "ConsolePage"
        ),
        shell("Console", ["ClientProtocol", "Locks", "LogStorage", "Primitives"], unoptimized),
        shell(
            "AdminClient",
            [
                "HostNames", "Admin", "ChannelTLS", "ClusterConfiguration", "Primitives", "SystemOpenSSL",
                "VencejoClient",
                "WebSocket", nioCore, nioPosix,
            ],
            unoptimized
        ),
        shell(
            "Node",
            [
                "HostNames", "Locks", "Primitives", "Tracing", "BackupFormat", "PeerProtocol", "SWIM", "LogFormat",
                "Raft",
                "Placement",
                "Rooms",
                "Hubs", "Broker",
                "LogStorage", "Access", "Tokens", "HTTPClient", "ClientProtocol", "WebSocket",
                "EventLoops", "ClusterConfiguration", "Cluster", "Sessions", "Gateway", "Admin", "SystemOpenSSL",
                "CFileBirth", "CPosixShims", "ChatPage", "ConsolePage", "Outbox",
                "RESP", "Keys", "RESPServer", "RedisBackplane", "RedisAdapter", "RedisTakeover", "BackupEngine",
                nioCore, nioPosix, logging,
            ]
        ),
        shell(
            "Provisioning",
            ["COpenSSL", "ClusterConfiguration", "Console", "LogStorage", "Primitives", "SystemOpenSSL"],
            unoptimized
        ),
        shell(
            "Doctor",
            [
                "Admin", "AdminClient", "ClusterConfiguration", "Console", "EventLoops", "HostNames", "Locks",
                "Cluster", "Import", "LogStorage", "Node", "Primitives", "RESP", "SystemOpenSSL", nioCore,
            ],
            unoptimized
        ),
        .executableTarget(
            name: "vencejo",
            dependencies: [
                "Locks", "CPosixShims", "Primitives", "Admin", "ChannelTLS", "ClusterConfiguration", "ClientProtocol",
                "SystemOpenSSL", "WebSocket", "BackupFormat", "Broker", "Rooms",
                "Node", "VencejoClient", "LogStorage", "EventLoops", "RESP", "Tokens", "Tracing",
                "AdminClient", "Backup", "BackupEngine", "Console", "Doctor", "Import", "Provisioning", "Restore",
                nioCore, nioPosix, logging,
                .product(name: "ArgumentParser", package: "swift-argument-parser"),
            ],
            // The heavy work happens in other modules. Optimizing the option and argument declarations would take as
            // long as a whole protocol.
            swiftSettings: common + withRuntime + unoptimized,
            // Nothing loads symbols from the binary, and omitting their names saves 2.4 MB. Folding identical functions
            // saves another 0.5 MB.
            linkerSettings: isDependency
                ? []
                : [
                    .unsafeFlags(
                        ["-static-stdlib", "-Xlinker", "--no-export-dynamic", "-Xlinker", "--icf=safe"],
                        .when(configuration: .release)
                    )
                ]
        ),
        tests(
            "AdminTests",
            [
                "OwnThread", "Certificates", "Access", "Admin", "ChannelTLS", "Locks", "PeerProtocol", "Primitives",
                "Tracing",
                "Rooms", "SystemOpenSSL", nioCore, nioPosix,
                logging,
            ]
        ),
        tests("ClusterConfigurationTests", ["Checkout", "ClusterConfiguration", "SWIM", "Primitives"]),
        tests(
            "ClusterTests",
            [
                "Checkout", "Effort", "Locks", "OwnThread", "Certificates", "RedisProcess", "RESP", "VencejoClient",
                "WebSocket",
                "HistoryChecker", "LogFormat",
                "ClusterConfiguration", "Admin", "Tracing", logging,
                "Access", "BackupFormat", "Gateway", "Primitives", "Broker", "LogStorage", "Node", "Sessions", "SWIM",
                "SystemOpenSSL",
                "AdminClient", "Backup", "BackupEngine", "Console", "Import", "Restore", "bench", "vencejo",
                "Doctor", "Provisioning", nioCore, nioPosix,
            ],
            resources: [.copy("Clients"), .copy("Releases")]
        ),
    ]
)

// A whole cluster in virtual time.
targets += folder(
    "Simulation",
    [
        .target(
            name: "DiskSimulation",
            dependencies: ["Locks", "LogStorage", "Primitives"],
            path: "Tests/Simulation/DiskSimulation",
            swiftSettings: common + optimized
        ),
        .target(
            name: "SimulationKit",
            dependencies: [
                "Primitives", "LogStorage", "LogFormat", "DiskSimulation", "PeerProtocol", "Placement", "Raft", "Rooms",
                "RESP", "Keys", "Hubs", "Broker", "Sessions", "RESPServer", "ClientProtocol", "WebSocket",
                "HistoryChecker",
                collections,
            ],
            path: "Tests/Simulation/SimulationKit",
            swiftSettings: common + optimized
        ),
        .executableTarget(
            name: "simulate",
            dependencies: [
                "SimulationKit", .product(name: "ArgumentParser", package: "swift-argument-parser"),
            ],
            path: "Tests/Simulation/Simulate",
            swiftSettings: common
        ),
        tests(
            "SimulationTests",
            ["Effort", "OwnThread", "SimulationKit", "HistoryChecker", "Broker", "Raft", "Primitives"]
        ),
    ]
)

// What several test suites need.
targets += folder(
    "Support",
    [
        .target(name: "Certificates", path: "Tests/Support/Certificates", swiftSettings: common),
        .target(name: "Checkout", path: "Tests/Support/Checkout", swiftSettings: common),
        .target(name: "Effort", path: "Tests/Support/Effort", swiftSettings: common),
        .target(name: "OwnThread", dependencies: ["Locks"], path: "Tests/Support/OwnThread", swiftSettings: common),
        .target(name: "Sandbox", path: "Tests/Support/Sandbox", swiftSettings: common),
    ]
)

// The benchmarks, and checks of the repository itself.
targets += folder(
    "Project",
    [
        .executableTarget(
            name: "bench",
            dependencies: [
                "Locks", "Primitives", "WebSocket", "CPosixShims", "HistoryChecker", histogram,
                .product(name: "ArgumentParser", package: "swift-argument-parser"),
            ],
            path: "bench",
            swiftSettings: common
        ),
        tests("BenchTests", ["bench", "HistoryChecker", "Primitives"]),
        tests("TidyTests", ["Checkout"]),
    ]
)

// Cross-module optimization skips `package` declarations, unless their module is built for testing. Without it, their
// generics run unspecialized, and calling a getter of a large struct copies the struct. It adds a tenth to a module's
// build time, so it is only for those that other modules call on hot paths.
let inlinedTargets = [
    "Primitives", "Locks", "EventLoops", "Raft", "PeerProtocol", "LogFormat", "Rooms", "Hubs", "FanOut", "Tracing",
    "RESP", "WebSocket", "Access",
]
for target in targets where inlinedTargets.contains(target.name) {
    target.swiftSettings? += unsafe(["-enable-testing"], .release)
}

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
    targets: targets
)

let redisTargets = ["RedisBackplane", "RedisAdapter", "RedisTakeover", "RedisBackplaneTests", "RedisAdapterTests"]
if withoutRedis { package.targets.removeAll { redisTargets.contains($0.name) } }
for target in package.targets where target.name == "Node" {
    target.exclude = [withoutRedis ? "RedisMode" : "WithoutRedis"]
    guard withoutRedis else { continue }
    target.dependencies.removeAll {
        if case .byNameItem(let name, _) = $0 { redisTargets.contains(name) } else { false }
    }
}

// Restricts the package to these suites and their dependencies, such as "MeshTests,GatewayTests". Used by
// .ci/thread-sanitizer, which has to rebuild everything.
if let suites = Context.environment["VENCEJO_SUITES"] {
    var needed = Set(suites.split(separator: ",").map(String.init))
    var waiting = Array(needed)
    while let name = waiting.popLast(), let target = package.targets.first(where: { $0.name == name }) {
        for case .byNameItem(let other, _) in target.dependencies where needed.insert(other).inserted {
            waiting.append(other)
        }
    }
    package.targets.removeAll { !needed.contains($0.name) }
    package.products.removeAll { !needed.contains($0.name) }
}
