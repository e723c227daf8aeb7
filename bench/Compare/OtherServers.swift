import FoundationEssentials
import Glibc

/// Other fan-out servers, from Debian's packages. Each runs as a single process with its default settings.
enum OtherServers {
    /// The path of the module in Debian's libnginx-mod-nchan.
    private static let nchan = "/usr/lib/nginx/modules/ngx_nchan_module.so"

    static func isInstalled(_ target: CompareTarget) -> Bool {
        switch target {
        case .nats: findExecutable("nats-server") != nil
        case .nchan: findExecutable("nginx") != nil && access(nchan, R_OK) == 0
        case .cluster, .redisMode, .redis: true
        }
    }

    static func nats(_ workspace: Workspace, program: String = "nats-server") throws -> Deployment {
        let port = try freePorts(count: 1)[0]
        let directory = try workspace.subdirectory("nats")
        let server = try ServerProcess(
            name: "nats",
            arguments: [findExecutable(program) ?? "", "--addr", "127.0.0.1", "--port", "\(port)"],
            logPath: "\(directory)/nats.log"
        )
        try server.awaitAnswer(port: port)
        return Deployment(ports: [port], wire: .nats, servers: [server])
    }

    static func nchan(_ workspace: Workspace) throws -> Deployment {
        let port = try freePorts(count: 1)[0]
        let directory = try workspace.subdirectory("nchan")
        let configuration = """
            load_module \(nchan);
            daemon off;
            master_process off;
            pid \(directory)/nginx.pid;
            error_log \(directory)/error.log;
            worker_rlimit_nofile 20000;
            events { worker_connections 19500; }
            http {
                access_log off;
                server {
                    listen 127.0.0.1:\(port) backlog=4096;
                    location ~ ^/sub/(.+)$ { nchan_subscriber websocket; nchan_channel_id $1; }
                    location ~ ^/pub/(.+)$ { nchan_publisher websocket; nchan_channel_id $1; nchan_store_messages off; }
                }
            }

            """
        try configuration.write(toFile: "\(directory)/nginx.conf", atomically: true, encoding: .utf8)
        let server = try ServerProcess(
            name: "nchan",
            arguments: [findExecutable("nginx") ?? "", "-p", directory, "-c", "\(directory)/nginx.conf"],
            logPath: "\(directory)/nginx.log"
        )
        try server.awaitAnswer(port: port)
        return Deployment(ports: [port], wire: .nchan, servers: [server])
    }
}
