import Glibc
import WebSocket

/// A client of the Centrifugo protocol that waits for its replies, for benchmarks whose steps follow each other.
final class BlockingClient {
    private let socket: BlockingSocket
    private var messages: ArraySlice<ArraySlice<UInt8>> = []
    private var lastCommand = 0

    init(_ node: ClusterFile.Node, user: String = "", timeoutMilliseconds: Int = 10_000) throws {
        socket = try BlockingSocket(port: node.gatewayPort, timeoutMilliseconds: timeoutMilliseconds)
        var request: [UInt8] = []
        let target = "/connection/websocket" + (user.isEmpty ? "" : "?user=\(user)")
        _ = ClientHandshake.appendRequest(host: "localhost", target: target, nonce: Array(0..<16), to: &request)
        try write(request)
        while !socket.input.reversed().starts(with: "\n\r\n\r".utf8) { try read() }
        socket.input = []
        try ask(#""connect":{}"#)
    }

    /// Sends commands in one frame. Each is the method and its fields, without the id.
    func send(_ commands: [String]) throws {
        let lines = commands.enumerated().map { #"{"id":\#(lastCommand + 1 + $0),\#($1)}"# }
        lastCommand += commands.count
        try write(frame: lines.joined(separator: "\n"))
    }

    @discardableResult
    func ask(_ command: String) throws -> ArraySlice<UInt8> {
        try send([command])
        return try reply()
    }

    /// Skips pushes, and throws if the reply is an error.
    @discardableResult
    func reply() throws -> ArraySlice<UInt8> {
        var message = try next()
        while !message.starts(with: #"{"id""#.utf8) { message = try next() }
        guard !message.drop(while: { $0 != UInt8(ascii: ",") }).starts(with: #","error""#.utf8) else {
            throw BenchError(String(decoding: message, as: UTF8.self))
        }
        return message
    }

    /// The next reply or push.
    func next() throws -> ArraySlice<UInt8> {
        while true {
            guard let message = messages.popFirst() else {
                if try !takeFrames() { try read() }
                continue
            }
            guard message.count == 2 else { return message }
            try write(frame: "{}")
        }
    }

    /// Does not wait, and keeps all other messages for `next`.
    func answerPings() throws {
        var request = pollfd(fd: socket.descriptor, events: Int16(POLLIN), revents: 0)
        if poll(&request, 1, 0) > 0 { try read() }
        _ = try takeFrames()
        guard messages.contains(where: { $0.count == 2 }) else { return }
        messages.removeAll { $0.count == 2 }
        try write(frame: "{}")
    }

    private func takeFrames() throws -> Bool {
        let input = socket.input
        var start = 0
        while let cut = try input[start...].withUnsafeBytes({ try Cut.first(.webSocket, in: $0) }) {
            messages += input[(start + cut.payload.lowerBound)..<(start + cut.length)].split(separator: 10)
            start += cut.length
        }
        if start > 0 { socket.input = Array(input[start...]) }
        return start > 0
    }

    private func read() throws {
        let count = socket.receive()
        guard count > 0 else { throw BenchError(count == 0 ? "the node has closed a connection" : lastError()) }
    }

    private func write(frame text: String) throws {
        var frame: [UInt8] = []
        FrameWriter.append(.text, Array(text.utf8), mask: MaskingKey(rawValue: 0), to: &frame)
        try write(frame)
    }

    private func write(_ bytes: [UInt8]) throws {
        guard socket.send(bytes) else { throw BenchError(lastError()) }
    }
}

extension ArraySlice<UInt8> {
    /// The text of a number or a string that follows the first member with this name.
    func member(_ name: String) -> String? {
        firstRange(of: #""\#(name)":"#.utf8).map { range in
            let value = self[range.upperBound...].drop { $0 == UInt8(ascii: "\"") }.prefix { !",}\"".utf8.contains($0) }
            return String(decoding: value, as: UTF8.self)
        }
    }
}

/// A report that is one list of figures.
struct Figures {
    private var rows: [[String]] = []
    var breaches: [String] = []

    mutating func add(_ name: String, _ value: Double, _ unit: String = "") {
        rows.append([name, "\((value * 100).rounded() / 100)", unit])
    }

    func report(_ benchmark: String, _ parameters: KeyValuePairs<String, any CustomStringConvertible>)
        -> BenchmarkReport
    {
        let table = BenchmarkReport.Detail(title: "Figures", columns: ["figure", "value", "unit"], rows: rows)
        return BenchmarkReport(benchmark, parameters, details: [table], breaches: breaches)
    }
}

extension Clock {
    static func milliseconds(_ body: () throws -> Void) rethrows -> Double {
        let start = now()
        try body()
        return Double(now() - start) / 1e6
    }
}

extension VencejoCluster {
    /// Starts a cluster with special namespaces, and waits until its nodes know that they all have them.
    convenience init(
        _ name: String,
        nodes: Int,
        _ special: [(prefix: String, lines: String)],
        _ servers: ServerOptions,
        _ workspace: Workspace
    ) throws {
        try self.init(name: name, nodeCount: nodes, binary: try servers.findVencejo(), workspace: workspace) {
            $0.special = special
        }
        Clock.sleep(milliseconds: 2000)
    }

    func owner(of room: String) throws -> Int {
        let (ids, node) = (file.nodes.map(\.id), file.nodes[0])
        guard let owner = AdminPort.owner(of: room, asking: node, nodes: ids, partitions: file.partitions) else {
            throw BenchError("\(room) has no owner")
        }
        return owner
    }
}
