import Foundation
import TestKit
import Testing

@Suite struct LayoutTests {
    @Test("no folder has more than 30 Swift files")
    func folders() throws {
        let folders = Dictionary(grouping: try Repository.swiftFiles()) { $0.path.split(separator: "/").dropLast() }
        for (folder, files) in folders {
            #expect(files.count <= 30, "sort \(folder.joined(separator: "/")) into subfolders by subject")
        }
    }

    @Test("an app that depends on this package may give its own modules these common names")
    func freeNames() throws {
        let taken = Set(try Manifest.whole.get().targets.map(\.fullName))
        #expect(taken.isDisjoint(with: ["Assets", "Channels", "HTTP", "JSON", "Postgres", "S3", "TestKit"]))
    }

    @Test("OpenSSL, LZ4 and zlib are the only system libraries that are linked, and libcurl is only loaded")
    func systemPackages() throws {
        var linked: [Substring] = []
        for target in try Manifest.whole.get().targets where Repository.exists(target.path + "/module.modulemap") {
            linked += try Checkout.text(target.path + "/module.modulemap").matches(of: /link "(\w+)"/).map { $0.1 }
        }
        #expect(linked.sorted() == ["crypto", "lz4", "ssl", "z"])
        #expect(try !Checkout.text("Package.swift").contains("linkedLibrary"))
    }
}

@Suite struct ImportTests {
    @Test("pure targets import only pure targets, C functions and collections, and no target imports all of Foundation")
    func imports() throws {
        let pure = try Manifest.pureTargets()
        let allowed = pure.union(["CLZ4", "CPosixShims", "CZLib", "DequeModule", "Swift"])
        #expect(pure.contains("Broker"))
        for file in try Repository.swiftFiles(["Sources", "bench"]) {
            for (module, line) in file.imports {
                let isAllowed = pure.contains(file.target) ? allowed.contains(module) : module != "Foundation"
                #expect(isAllowed, "\(file.path):\(line) imports \(module)")
            }
        }
    }

    @Test("a target imports only what it depends on")
    func declared() throws {
        let targets = try Manifest.whole.get().targets
        let modules = Set(targets.flatMap { $0.uses.union([$0.name]) })
        for target in targets {
            let undeclared = modules.subtracting(target.uses)
            for file in try Repository.swiftFiles([target.path]) {
                for (module, line) in file.imports {
                    #expect(!undeclared.contains(module), "\(file.path):\(line) imports \(module)")
                }
            }
        }
    }

    @Test("with VENCEJO_WITHOUT_REDIS the package has no Redis adapter, and what remains does not need one")
    func withoutRedis() throws {
        let (whole, lean) = (try Manifest.whole.get(), try Manifest(with: ["VENCEJO_WITHOUT_REDIS": "1"]))
        let adapter: Set = ["RedisAdapter", "RedisBackplane", "RedisTakeover"]
        let omitted = Set(whole.targets.map(\.name)).subtracting(lean.targets.map(\.name))
        #expect(omitted == adapter.union(["RedisAdapterTests", "RedisBackplaneTests"]))
        #expect(whole["Node"]?.exclude == ["WithoutRedis"])
        #expect(lean["Node"]?.exclude == ["RedisMode"])
        for target in lean.targets {
            #expect(target.uses == whole[target.name]?.uses.subtracting(adapter), "\(target.name)")
            for file in try Repository.swiftFiles([target.path]) where !file.path.contains("/Node/RedisMode/") {
                #expect(adapter.isDisjoint(with: file.imports.map(\.module)), "\(file.path)")
            }
        }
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
        let pure = try Manifest.pureTargets()
        let rules = try CodeTests.banned.map { (try NSRegularExpression(pattern: $0.pattern), $0.reason) }
        for file in try Repository.swiftFiles(["Sources"]) where pure.contains(file.target) {
            let code = NSString(string: file.code.joined(separator: "\n"))
            for (expression, reason) in rules {
                for match in expression.matches(in: String(code), range: NSRange(location: 0, length: code.length)) {
                    Issue.record("\(file.path): \(reason): \(code.substring(with: code.lineRange(for: match.range)))")
                }
            }
        }
    }

    @Test("no lock is hidden from the thread sanitizer")
    func locks() throws {
        for file in try Repository.swiftFiles() {
            for (index, line) in file.code.enumerated() where line.contains("Mutex<") || line.contains("Mutex(") {
                Issue.record("\(file.path):\(index + 1): the sanitizer does not see Mutex; use Lock")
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
