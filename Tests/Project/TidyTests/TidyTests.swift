import Checkout
import Foundation
import Testing

@Suite struct LayoutTests {
    @Test("the top level holds Package.swift, Sources, Tests, cluster.toml and bench")
    func topLevel() {
        for entry in ["Package.swift", "Sources", "Tests", "cluster.toml", "bench"] {
            #expect(Repository.exists(entry), "\(entry) is missing")
        }
    }

    @Test("no folder has more than 30 Swift files")
    func folders() throws {
        let folders = Dictionary(grouping: try Repository.swiftFiles()) { $0.path.split(separator: "/").dropLast() }
        for (folder, files) in folders {
            #expect(files.count <= 30, "sort \(folder.joined(separator: "/")) into subfolders by subject")
        }
    }

    @Test("OpenSSL, LZ4 and zlib are the only system libraries that are linked, and libcurl is only loaded")
    func systemPackages() throws {
        let manifest = try Checkout.text("Package.swift")
        let libraries = try Manifest.targets().filter { target in
            manifest.contains(".systemLibrary(name: \"\(target.name)\"")
        }
        #expect(Set(libraries.map(\.name)).isSubset(of: ["COpenSSL", "CLZ4", "CZLib"]))
        #expect(Set(libraries.map(\.name)).isSuperset(of: ["COpenSSL", "CLZ4"]))
        #expect(manifest.components(separatedBy: ".systemLibrary(").count - 1 == libraries.count)
        for part in manifest.components(separatedBy: ".apt([").dropFirst() {
            let names = part.prefix { $0 != "]" }.split(separator: ",").map { $0.filter { !"\" ".contains($0) } }
            for name in names { #expect(["libssl-dev", "liblz4-dev", "zlib1g-dev"].contains(name), "\(name)") }
        }
        #expect(try Checkout.text("Sources/Foundations/CCurl/curl_pool.c").contains("dlopen(\"libcurl.so.4\""))
        // The unsafe flags only affect code generation and link the Swift runtime statically. They are omitted when
        // this package is a dependency.
        #expect(manifest.components(separatedBy: "unsafeFlags").count == 3)
        #expect(manifest.contains("isDependency ? [] : [.unsafeFlags(flags, .when(configuration: configuration))]"))
        for flags in [
            "unsafe([\"-static-stdlib\"], .release)",
            "unsafe([\"-enforce-exclusivity=unchecked\", \"-cross-module-optimization\"], .release)",
            "unsafe([\"-O\", \"-whole-module-optimization\", \"-num-threads\", \"2\"",
            "[\"-static-stdlib\", \"-Xlinker\", \"--no-export-dynamic\", \"-Xlinker\", \"--icf=safe\"],",
        ] {
            #expect(manifest.contains(flags))
        }
        for forbidden in ["linkedLibrary", "linkedFramework", ".plugin("] {
            #expect(!manifest.contains(forbidden), "the manifest has \(forbidden)")
        }
        for library in libraries {
            let map = try Checkout.text("Sources/Foundations/\(library.name)/module.modulemap")
            for line in map.split(separator: "\n") where line.contains("link ") {
                let name = line.split(separator: "\"")[1]
                #expect(["ssl", "crypto", "lz4", "z"].contains(name), "\(library.name) links \(name)")
            }
        }
    }

    @Test("every target of the manifest has its layer, and its dependencies point down")
    func manifestPointsDown() throws {
        let targets = try Manifest.targets()
        #expect(targets.count > 30)
        let names = Set(targets.map(\.name))
        for target in targets where !target.isTest && !isProof(target.name) {
            guard let layer = Layer.of(target.name) else {
                Issue.record(
                    "\(target.name) has no layer: add it to Tests/Project/TidyTests/Layers.swift and ARCHITECTURE.md"
                )
                continue
            }
            for dependency in target.dependencies where names.contains(dependency) && dependency != target.name {
                guard let lower = Layer.of(dependency) else {
                    Issue.record("\(target.name) depends on \(dependency), which is for tests")
                    continue
                }
                #expect(
                    lower.level < layer.level,
                    "\(target.name), layer \(layer.level), depends on \(dependency), layer \(lower.level)"
                )
            }
        }
        for layer in Layer.all { #expect(names.contains(layer.target), "\(layer.target) is not in the manifest") }
    }

    @Test("ARCHITECTURE.md shows the layers that the tests enforce")
    func architecture() throws {
        guard Repository.exists("ARCHITECTURE.md") else {
            Issue.record("ARCHITECTURE.md is missing; it shows this table:\n\(Layer.table)")
            return
        }
        let text = try Checkout.text("ARCHITECTURE.md")
        #expect(text.contains(Layer.table), "ARCHITECTURE.md must show this table:\n\(Layer.table)")
    }
}

/// The simulator: it runs everything, and only tests import it.
private func isProof(_ target: String) -> Bool {
    [
        "Certificates", "Checkout", "DiskSimulation", "Effort", "LocalRESP", "OwnThread", "RESPTestServer",
        "RedisProcess",
        "Sandbox", "SimulationKit", "Simulate", "resp-test-server", "simulate",
    ].contains(target)
}

@Suite struct ImportTests {
    @Test("imports point down, and pure targets import nothing from outside but collections")
    func imports() throws {
        let own = Set(Layer.all.map(\.target))
        for file in try Repository.swiftFiles(["Sources", "bench"]) {
            guard let layer = Layer.of(file.target) else {
                Issue.record("\(file.path): target \(file.target) has no layer")
                continue
            }
            for (module, line) in file.imports where module != "Swift" {
                if own.contains(module) {
                    #expect(
                        Layer.of(module)?.level ?? 99 < layer.level,
                        "\(file.path):\(line) imports \(module), which is not in a lower layer"
                    )
                } else {
                    #expect(
                        layer.outside.contains(module),
                        "\(file.path):\(line) imports \(module); \(file.target) may import \(layer.outside)"
                    )
                }
            }
        }
    }

    @Test("a target imports only its declared dependencies")
    func declared() throws {
        let own = Set(Layer.all.map(\.target))
        var declared: [String: Set<String>] = [:]
        for target in try Manifest.targets() { declared[target.name] = Set(target.dependencies) }
        for file in try Repository.swiftFiles(["Sources", "bench"]) {
            for (module, line) in file.imports where own.contains(module) {
                #expect(
                    declared[file.target]?.contains(module) == true,
                    "\(file.path):\(line) imports \(module), which its target does not declare"
                )
            }
        }
    }

    @Test("only Sources/Server/Node/RedisMode uses the Redis adapter")
    func redisAdapter() throws {
        let adapter: Set<String> = ["RedisAdapter", "RedisBackplane", "RedisTakeover"]
        var users: Set<String> = []
        for file in try Repository.swiftFiles() where !adapter.contains(file.target) {
            guard file.imports.contains(where: { adapter.contains($0.module) }) else { continue }
            users.insert(file.path.split(separator: "/").dropLast().joined(separator: "/"))
        }
        #expect(
            users == [
                "Sources/Server/Node/RedisMode", "Tests/Redis/RedisAdapterTests", "Tests/Redis/RedisBackplaneTests",
            ]
        )
    }

    @Test("with VENCEJO_WITHOUT_REDIS the package has no Redis adapter, and is otherwise unchanged")
    func withoutRedis() throws {
        func targets(_ environment: [String: String]) throws -> [String: [String: Any]] {
            // SwiftPM keeps a lock for each path, so always use the same path.
            let scratch = Repository.root.appending(path: ".build/dump")
            let swift = Process()
            swift.executableURL = URL(filePath: "/usr/bin/env")
            swift.arguments = [
                "swift", "package", "--ignore-lock", "--package-path", Repository.root.path(), "--scratch-path",
                scratch.path(), "dump-package",
            ]
            var own = ProcessInfo.processInfo.environment
            own["VENCEJO_WITHOUT_REDIS"] = nil
            own["VENCEJO_SUITES"] = nil
            swift.environment = own.merging(environment) { $1 }
            let output = Pipe()
            swift.standardOutput = output
            swift.standardError = FileHandle.nullDevice
            try swift.run()
            let data = output.fileHandleForReading.readDataToEndOfFile()
            swift.waitUntilExit()
            let package = try #require(try JSONSerialization.jsonObject(with: data) as? [String: Any])
            let rows = try #require(package["targets"] as? [[String: Any]])
            return Dictionary(uniqueKeysWithValues: rows.map { ($0["name"] as? String ?? "", $0) })
        }
        /// Its dependencies by name, in order.
        func dependencies(_ target: [String: Any]?) -> [String] {
            (target?["dependencies"] as? [[String: Any]] ?? []).compactMap { row in
                (row.values.first as? [Any])?.first as? String
            }
        }
        let whole = try targets([:])
        let lean = try targets(["VENCEJO_WITHOUT_REDIS": "1"])
        let optional: Set<String> = [
            "RedisBackplane", "RedisAdapter", "RedisTakeover", "RedisBackplaneTests", "RedisAdapterTests",
        ]
        #expect(Set(whole.keys).subtracting(lean.keys) == optional && Set(lean.keys).isSubset(of: whole.keys))
        #expect(dependencies(whole["Node"]).contains("RedisAdapter"))
        for (name, target) in lean {
            #expect(dependencies(target) == dependencies(whole[name]).filter { !optional.contains($0) }, "\(name)")
        }
        #expect(whole["Node"]?["exclude"] as? [String] == ["WithoutRedis"])
        #expect(lean["Node"]?["exclude"] as? [String] == ["RedisMode"])
    }
}

@Suite struct CodeTests {
    /// What a pure target must not contain, as a regular expression, with the reason.
    private static let banned: [(pattern: String, reason: String)] = [
        (#"\bDate\("#, "time is an input"),
        (#"\b(ContinuousClock|SuspendingClock|DispatchTime|clock_gettime)\b"#, "time is an input"),
        (#"\bUUID\("#, "randomness is an input"),
        (#"\bSystemRandomNumberGenerator\b"#, "randomness is an input"),
        (#"\.(random|randomElement|shuffle|shuffled)\("#, "randomness is an input"),
        (#"\bHasher\(|\.hashValue\b"#, "hashes are seeded per process"),
        (#"\b(print|debugPrint|dump)\("#, "output goes to the caller"),
        (#"\bTask\s*(\{|\.|<|\()"#, "no tasks"),
        (#"(^|\s)actor\s+[A-Z]"#, "no actors"),
        (#"\b(async|await)\b"#, "no suspension"),
        (#"\b(Mutex|Lock|NSLock|DispatchQueue|Thread)\b"#, "no threads, no locks"),
        (#"\btry!|\bas!"#, "bad input gets a typed error"),
    ]

    @Test("pure targets have no clock, randomness, output, tasks or locks")
    func pureTargets() throws {
        for file in try Repository.swiftFiles(["Sources"]) {
            guard let layer = Layer.of(file.target), layer.isPure else { continue }
            for (pattern, reason) in CodeTests.banned {
                let expression = try NSRegularExpression(pattern: pattern)
                for (index, line) in file.code.enumerated() {
                    let found = expression.firstMatch(in: line, range: NSRange(line.startIndex..., in: line)) != nil
                    #expect(!found, "\(file.path):\(index + 1): \(reason): \(file.lines[index])")
                }
            }
        }
    }

    @Test("the gate runs every suite with threads under the thread sanitizer, and no lock is hidden from it")
    func threadSanitizer() throws {
        #expect(try Checkout.text(".ci/run").contains(" .ci/thread-sanitizer --changed || status=$?\n"))
        let command = try Checkout.text(".ci/thread-sanitizer")
        #expect(command.contains("--sanitize=thread"))
        #expect(!command.contains("suppressions"), "no report is hidden")
        // Suites of programs, of the tests themselves and of configuration have one thread; so have the pure ones.
        let single = ["BenchTests", "ClusterConfigurationTests", "SimulationTests", "TidyTests", "VencejoTests"]
        for target in try Manifest.targets() where target.isTest && !single.contains(target.name) {
            let hasThreads = target.dependencies.contains { Layer.of($0)?.isPure == false }
            #expect(!hasThreads || command.contains(target.name), "\(target.name) is missing from .ci/thread-sanitizer")
        }
        for file in try Repository.swiftFiles() {
            for (index, line) in file.code.enumerated() where line.contains("Mutex<") || line.contains("Mutex(") {
                Issue.record("\(file.path):\(index + 1): the sanitizer does not see Mutex; use Lock")
            }
        }
    }

    @Test("no type is called manager, helper or utility")
    func names() throws {
        let pattern = #"\b(struct|class|enum|actor|protocol|typealias)\s+\w*(Manager|Helper|Util|Utility|Utilitie)s?\b"#
        let expression = try NSRegularExpression(pattern: pattern)
        for file in try Repository.swiftFiles() {
            for (index, line) in file.code.enumerated() {
                let found = expression.firstMatch(in: line, range: NSRange(line.startIndex..., in: line)) != nil
                #expect(!found, "\(file.path):\(index + 1): \(file.lines[index])")
            }
        }
    }

    @Test("code that bypasses compiler checks has a comment on why it is safe")
    func unchecked() throws {
        for file in try Repository.swiftFiles() {
            for (index, line) in file.code.enumerated()
            where line.contains("@unchecked Sendable") || line.contains("nonisolated(unsafe)") {
                let here = file.lines[index].contains("//")
                let above = index > 0 && file.lines[index - 1].trimmingCharacters(in: .whitespaces).hasPrefix("//")
                #expect(here || above, "\(file.path):\(index + 1): why is this safe?")
            }
        }
    }

    @Test("files have at most 700 lines, lines at most 120 characters")
    func lengths() throws {
        for file in try Repository.swiftFiles() {
            #expect(file.lines.count <= 701, "\(file.path) has \(file.lines.count) lines")
            for (index, line) in file.lines.enumerated() where line.count > 120 {
                Issue.record("\(file.path):\(index + 1) has \(line.count) characters")
            }
        }
    }

    @Test("nothing unfinished is left behind")
    func unfinished() throws {
        for file in try Repository.swiftFiles() {
            #expect(!file.path.hasSuffix("Placeholder.swift"), "\(file.path)")
            for (index, line) in file.lines.enumerated() where !file.path.hasPrefix("Tests/Project/TidyTests/") {
                #expect(!line.contains("TODO") && !line.contains("FIXME"), "\(file.path):\(index + 1)")
            }
        }
    }
}

@Suite struct SourceFileTests {
    @Test("comments and strings are stripped from code, preserving lines")
    func stripping() {
        let text = """
            import A // print(
            /* print( /* nested */
            print( */ let a = "print(\\(b("x)"))" + #"a"b print("# ; c
            let d = \"\"\"
                print( " quoted
                \"\"\"; e // f
            @testable import struct Foundation.Date
            """
        let file = SourceFile(path: "Sources/W/X/Y.swift", text: text)
        #expect(file.code.count == file.lines.count)
        #expect(!file.code.joined().contains("print"))
        #expect(file.code[2].hasSuffix("; c"))
        #expect(file.code[5].hasSuffix("; e "))
        #expect(file.imports.map(\.module) == ["A", "Foundation"])
        #expect(file.target == "X")
    }
}
