// Clients check only offsets and their own messages, so nodes that exchange nothing would pass without this check.
import { openWebSocket } from "./client.js";
import { planFor, timeoutMs, urls } from "./load.js";

/** @type {(url: string, channel: string) => string | undefined} */
function readEpoch(url, channel) {
  let epoch;
  openWebSocket(url, (socket) => {
    const commands = [{ id: 1, connect: {} }, { id: 2, subscribe: { channel } }];
    socket.on("open", () => socket.send(commands.map((command) => JSON.stringify(command)).join("\n")));
    socket.on("message", (frame) => {
      const replies = frame.split("\n").map((line) => JSON.parse(line || "{}"));
      const reply = replies.find(({ id }) => id === 2);
      if (!reply) return;
      epoch = reply.subscribe?.epoch;
      socket.close(1000);
    });
    socket.setTimeout(() => socket.close(1000), timeoutMs);
  });
  return epoch;
}

/** Stops the run if the URLs lead to different clusters. Clients report the URLs that do not work at all. */
export function setup() {
  const { room } = planFor(0);
  const epochs = new Set(urls.map((url) => readEpoch(url, room)).filter(Boolean));
  if (epochs.size > 1) throw new Error(`URLS lead to different clusters: ${room} has ${epochs.size} epochs`);
}
