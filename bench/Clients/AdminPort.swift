import FoundationEssentials
import HTTP
import Primitives

/// Requests to a node's admin port. Only this type knows the format of the responses.
enum AdminPort {
    static func isReady(_ node: ClusterFile.Node) -> Bool { get("/health/ready", node)?.status == 200 }

    /// Returns the index in `nodes` of the node that owns the room's partition, or nil if the status does not say.
    static func owner(of room: String, asking node: ClusterFile.Node, nodes: [String], partitions: Int) -> Int? {
        owner(of: partition(of: room, of: partitions), asking: node, nodes: nodes)
    }

    static func owner(of partition: Int, asking node: ClusterFile.Node, nodes: [String]) -> Int? {
        guard let answer = get("/status", node), answer.status == 200 else { return nil }
        return owner(of: partition, status: answer.body, nodes: nodes)
    }

    static func owner(of room: String, status: Data, nodes: [String], partitions: Int) -> Int? {
        owner(of: partition(of: room, of: partitions), status: status, nodes: nodes)
    }

    /// Reads the owner from a status report with `partitions: [{id, owner}]` (or `leader`). The owner is a node's name,
    /// or an identity that `nodes: [{id, name}]` translates.
    static func owner(of partition: Int, status: Data, nodes: [String]) -> Int? {
        guard let root = try? JSONDecoder().decode(Owners.self, from: status),
            let entry = root.partitions.first(where: { $0.id == partition }), let owner = entry.owner ?? entry.leader
        else { return nil }
        return nodes.firstIndex(of: root.nodes?.first { $0.id == owner }?.name ?? owner)
    }

    private struct Owners: Decodable {
        struct Node: Decodable { var id, name: String? }

        struct Partition: Decodable {
            var id: Int
            var owner, leader: String?
        }

        var nodes: [Node]?
        var partitions: [Partition]
    }

    static func partition(of room: String, of partitions: Int) -> Int {
        Int(HashSlot.slot(of: Array(room.utf8))) * partitions / Int(HashSlot.count)
    }

    /// A blocking GET. Returns nil if there is no answer in time.
    static func get(_ path: String, _ node: ClusterFile.Node, milliseconds: Int = 1000) -> (status: Int, body: Data)? {
        ask("GET", path, node, milliseconds: milliseconds)
    }

    /// Sends a command. The timeout is longer, because the control group may take a while.
    static func post(_ path: String, _ node: ClusterFile.Node) -> (status: Int, body: Data)? {
        ask("POST", path, node, milliseconds: 12_000)
    }

    /// Calls the server API, on the port for clients.
    static func call(_ path: String, _ body: String, _ node: ClusterFile.Node) -> (status: Int, body: Data)? {
        ask("POST", path, node, port: node.gatewayPort, body: body, milliseconds: 12_000)
    }

    private static func ask(
        _ method: String,
        _ path: String,
        _ node: ClusterFile.Node,
        port: UInt16? = nil,
        body: String = "",
        milliseconds: Int
    ) -> (status: Int, body: Data)? {
        let port = port ?? node.adminPort
        guard let socket = try? BlockingSocket(host: node.host, port: port, timeoutMilliseconds: milliseconds) else {
            return nil
        }
        let length = method == "POST" ? "Content-Length: \(body.utf8.count)\r\n" : ""
        let login = port == node.adminPort ? "Authorization: Bearer \(ClusterFile.adminPassword)\r\n" : ""
        let request =
            "\(method) \(path) HTTP/1.1\r\nHost: localhost\r\n\(login)\(length)Connection: close\r\n\r\n\(body)"
        guard socket.send(Array(request.utf8)) else { return nil }
        while socket.input.count < 16 << 20, socket.receive() > 0 {}
        return parse(socket.input)
    }

    /// Returns the status and body of a complete HTTP/1.1 response, chunked or not.
    static func parse(_ answer: [UInt8]) -> (status: Int, body: Data)? {
        var parser = HTTPResponseParser()
        guard let head = try? answer.withUnsafeBytes({ try parser.parse($0) }) else { return nil }
        let (status, rest) = (Int(head.status.rawValue), answer[head.byteCount...])
        guard head.fields.hasToken("chunked", in: "transfer-encoding") else { return (status, Data(rest)) }
        var (reader, consumed) = (HTTPBodyReader(chunksUpTo: rest.count), 0)
        let body = try? rest.withUnsafeBytes { try reader.read($0, consumed: &consumed) }
        return body.map { (status, Data($0)) }
    }
}
