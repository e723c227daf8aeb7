import Foundation

/// Runs a program to completion, blocking the thread. The output includes its standard error.
package func runProgram(_ executable: String, _ arguments: [String], in directory: String? = nil) throws
    -> (status: Int32, output: String)
{
    // The children of other tests could inherit a pipe and keep it open.
    let scratch = try TemporaryDirectory()
    defer { withExtendedLifetime(scratch) {} }
    let file = URL(filePath: try scratch.write("", to: "output"))
    let output = try FileHandle(forWritingTo: file)
    defer { try? output.close() }
    let streams = [STDOUT_FILENO: output.fileDescriptor, STDERR_FILENO: output.fileDescriptor]
    let status = try SpawnedProgram([executable] + arguments, in: directory, streams: streams).wait()
    return (status, String(decoding: try Data(contentsOf: file), as: UTF8.self))
}
