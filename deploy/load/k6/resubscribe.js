// Clients keep publishing while they leave their room and resume it, once a second.
import { Trend } from "k6/metrics";
import { Client } from "./client.js";
import { messageP95, optionsWith } from "./load.js";
import { Member } from "./member.js";

export { setup } from "./cluster.js";

const latency = new Trend("resubscribe_latency", true);

export const options = optionsWith({ delivery_faults: ["count==0"], resubscribe_latency: [messageP95] });

export default function () {
  new Client().run((client) => {
    const member = new Member(client);
    let isAway = false;
    function resume() {
      const start = Date.now();
      member.subscribe(() => {
        latency.add(Date.now() - start);
        isAway = false;
      });
    }
    member.subscribe(() => {
      member.startPublishing();
      client.every(1000, () => {
        if (!isAway) member.unsubscribe(() => client.socket.setTimeout(resume, 500));
        isAway = true;
      });
    });
    return member;
  });
}
