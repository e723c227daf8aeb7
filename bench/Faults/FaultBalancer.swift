import FoundationEssentials

/// A load balancer that runs its sample from the checkout's `deploy`, in the clients' namespace.
enum FaultBalancer: String, CaseIterable, Sendable {
    case haproxy
    case nginx

    static let port: UInt16 = 80

    var title: String { self == .haproxy ? "HAProxy" : "nginx" }

    /// The sample's path in the checkout.
    var sample: String { self == .haproxy ? "deploy/haproxy/haproxy.cfg" : "deploy/nginx/vencejo.conf" }

    /// Why it cannot run here. Nil if it can.
    var isMissing: String? {
        if program == nil { return "no \(rawValue) found" }
        return Self.inCheckout(sample) == nil ? "no \(sample) found: run this in a checkout" : nil
    }

    /// The system's program, or the one that `scripts/install-test-tools` has unpacked.
    private var program: String? {
        SystemTool.find(rawValue) ?? Self.inCheckout(".build/\(rawValue)/usr/sbin/\(rawValue)")
    }

    /// Searches the current directory, this program's, and those above them.
    private static func inCheckout(_ path: String) -> String? {
        for start in [FileManager.default.currentDirectoryPath, (try? ownProgram()) ?? ""] {
            let parts = start.split(separator: "/")
            for depth in (0...parts.count).reversed() {
                let candidate = "/\(parts.prefix(depth).joined(separator: "/"))/\(path)"
                if FileManager.default.fileExists(atPath: candidate) { return candidate }
            }
        }
        return nil
    }

    func start(before nodes: [ClusterFile.Node], in workspace: Workspace) throws -> ServerProcess {
        guard let program, let path = Self.inCheckout(sample) else { throw BenchError(isMissing ?? "") }
        let text = adapt(try String(contentsOfFile: path, encoding: .utf8), to: nodes)
        let folder = try workspace.subdirectory(rawValue)
        let file = try workspace.write(text, to: "\(rawValue)/sample")
        let arguments: [String] =
            self == .haproxy
            ? ["/usr/bin/env", "PLAIN_PORT=\(Self.port)", program, "-db", "-f", file]
            : [program, "-p", folder, "-e", "stderr", "-c", file]
        let server = try ServerProcess(name: rawValue, arguments: arguments, logPath: "\(folder)/log")
        try server.awaitAnswer(port: Self.port)
        return server
    }

    /// Puts in the nodes' addresses, and removes what needs an installation: certificates, accounts, logs and DNS.
    func adapt(_ sample: String, to nodes: [ClusterFile.Node]) -> String {
        let unwanted = ["listen 443", "ssl_", "access_log", "user ", "group ", "server n", "server instance"]
        var text = ""
        for line in sample.split(separator: "\n") {
            if line.contains("instance1:8000") {
                for node in nodes {
                    let named = line.replacing(" n1", with: " \(node.id)")
                    let address = "\(node.host):\(node.gatewayPort)"
                    text += named.replacing("instance1:8000", with: address) + "\n"
                }
            } else if !unwanted.contains(where: { line.trimmed.hasPrefix($0) }) {
                text += line.replacing(" resolvers default", with: "") + "\n"
            }
        }
        guard self == .nginx else { return text }
        let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map { "\($0)_temp_path \($0);" }.joined()
        return """
            daemon off; master_process off; pid pid; events { worker_connections 4096; }
            http { access_log off; \(paths)
            \(text)}
            """
    }
}
