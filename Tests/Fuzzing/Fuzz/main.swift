// The program behind scripts/fuzz. libFuzzer ignores arguments that begin with two dashes.
//
//     fuzz                                  lists the harnesses
//     fuzz --harness=NAME --inputs=FOLDER   writes the starting inputs of one
//     fuzz --harness=NAME ARGUMENT...       runs libFuzzer

import FoundationEssentials
import Harnesses

private typealias Arguments = UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>

@_silgen_name("LLVMFuzzerRunDriver")
private func runLibFuzzer(
    _ count: UnsafeMutablePointer<Int32>,
    _ arguments: UnsafeMutablePointer<Arguments>,
    _ test: @convention(c) (UnsafePointer<UInt8>?, Int) -> Int32
) -> Int32

private enum Options {
    static let harness = Harness.all.first { $0.name == value(of: "--harness=") }

    static func value(of prefix: String) -> String? {
        CommandLine.arguments.first { $0.hasPrefix(prefix) }.map { String($0.dropFirst(prefix.count)) }
    }
}

/// The linker needs this name for libFuzzer's own `main`, although this program replaces that.
@_cdecl("LLVMFuzzerTestOneInput")
public func testOneInput(_ start: UnsafePointer<UInt8>?, _ count: Int) -> Int32 {
    _ = Options.harness?.accepts(Array(UnsafeBufferPointer(start: start, count: count)))
    return 0
}

if let harness = Options.harness, let folder = Options.value(of: "--inputs=") {
    for (number, input) in Set(try harness.samples() + harness.literals()).enumerated() {
        try Data(input).write(to: URL(filePath: "\(folder)/\(number)"))
    }
} else if Options.harness != nil {
    var (count, arguments) = (CommandLine.argc, CommandLine.unsafeArgv)
    _ = runLibFuzzer(&count, &arguments, testOneInput)
} else {
    precondition(CommandLine.argc == 1, "the name is not in Harness.all")
    for harness in Harness.all { print(harness.name) }
}
