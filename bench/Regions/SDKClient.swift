import FoundationEssentials

/// centrifuge-python with its default settings, behind a TCP balancer that polls `/health/primary` every second. It
/// publishes five times a second, and logs when it gets each of its messages back.
struct SDKClient {
    private static let script = """
        import asyncio, contextlib, json, sys, time
        from centrifuge import Client, SubscriptionEventHandler

        healthy = {}

        async def check(host, admin, gateway):
            while True:
                status = b""
                with contextlib.suppress(OSError, asyncio.TimeoutError):
                    reader, writer = await asyncio.open_connection(host, admin)
                    with contextlib.closing(writer):
                        writer.write(b"GET /health/primary HTTP/1.1\\r\\n\\r\\n")
                        status = await asyncio.wait_for(reader.readline(), 1)
                healthy[host, gateway] = b" 200 " in status
                await asyncio.sleep(1)

        async def pipe(reader, writer):
            with contextlib.closing(writer), contextlib.suppress(OSError):
                while data := await reader.read(65536):
                    writer.write(data)

        async def balance(reader, writer):
            with contextlib.closing(writer):
                if target := next(filter(healthy.get, healthy), None):
                    answers, requests = await asyncio.open_connection(*target)
                    await asyncio.gather(pipe(reader, requests), pipe(answers, writer))

        class Room(SubscriptionEventHandler):
            async def on_publication(self, ctx):
                print("echo", ctx.pub.data, time.monotonic_ns(), flush=True)

        async def publish():
            balancer = await asyncio.start_server(balance, "127.0.0.1", 0)
            client = Client(f"ws://127.0.0.1:{balancer.sockets[0].getsockname()[1]}/connection/websocket")
            room = client.new_subscription("sdk", events=Room(), recoverable=True)
            await client.connect()
            await room.subscribe()
            while True:
                await asyncio.gather(room.publish(time.monotonic_ns()), asyncio.sleep(0.2), return_exceptions=True)

        async def main():
            await asyncio.gather(publish(), *(check(*json.loads(node)) for node in sys.argv[1:]))

        asyncio.run(main())
        """

    private let process: ServerProcess

    init(python: String, _ scene: RegionScene, _ workspace: Workspace) throws {
        let nodes = [scene.primary, scene.standby].map { $0.cluster.file.nodes[0] }
        process = try ServerProcess(
            name: "centrifuge-python",
            arguments: [findExecutable(python) ?? python, try workspace.write(SDKClient.script, to: "sdk.py")]
                + nodes.map { #"["\#($0.host)",\#($0.adminPort),\#($0.gatewayPort)]"# },
            logPath: workspace.path + "/sdk.log"
        )
        _ = try awaitEcho(sentAfter: 0)
    }

    /// Returns when the client first got back a message that it had published after `time`.
    func awaitEcho(sentAfter time: UInt64) throws -> UInt64 {
        try process.awaitResult(seconds: 120, every: 100, or: "centrifuge-python cannot publish and receive") {
            let lines = try String(contentsOfFile: process.logPath, encoding: .utf8).split(separator: "\n")
            // The last line may be incomplete.
            for line in lines.dropLast() where line.hasPrefix("echo ") {
                let times = line.split(separator: " ").compactMap { UInt64($0) }
                if times.count == 2, times[0] > time { return times[1] }
            }
            return nil
        }
    }
}
