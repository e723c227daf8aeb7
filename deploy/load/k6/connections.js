// Concurrent connections that answer the server's pings and time their own.
import { Client } from "./client.js";
import { optionsWith, parameter } from "./load.js";

export const options = optionsWith({ ws_ping: [`p(95)<=${parameter("PING_P95_MS", 30)}`] });

export default function () {
  new Client().run((client, { ping: pingSeconds }) => {
    const serverPingsDue = Math.floor(client.plan.stayMs / 1000 / pingSeconds / 2);
    let unanswered = 0;
    client.socket.on("pong", () => unanswered--);
    client.every(1000, () => {
      unanswered++;
      client.socket.ping();
    });
    return { awaited: () => (unanswered > 0 && "a pong") || (client.serverPings < serverPingsDue && "a ping") };
  });
}
