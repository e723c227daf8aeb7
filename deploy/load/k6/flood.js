// Every client floods its room, and schedules a reminder that falls due halfway through.
import http from "k6/http";
import { Trend } from "k6/metrics";
import { Client } from "./client.js";
import { messageP95, optionsWith, timeoutMs } from "./load.js";
import { Member } from "./member.js";

export { setup } from "./cluster.js";

const latency = new Trend("message_latency", true);
const lateness = new Trend("reminder_lateness", true);

export const options = optionsWith({
  delivery_faults: ["count==0"],
  message_latency: [messageP95],
  reminder_lateness: [messageP95, "min>=-100"],
});

/** @type {(client: Client, from: string) => void} */
function scheduleReminder(client, from) {
  const delay = Math.ceil(client.plan.stayMs / 2);
  const body = JSON.stringify({ channel: client.plan.room, data: { from, due: Date.now() + delay }, delay_ms: delay });
  const headers = __ENV.API_KEY ? { "X-API-Key": __ENV.API_KEY } : {};
  const response = http.post(`${client.plan.url}/api/publish`, body, { headers, timeout: timeoutMs });
  if (response.status !== 200 || response.json("error")) client.fail(`not scheduled: ${response.body}`);
}

export default function () {
  new Client().run((client) => {
    let reminders = 0;
    const member = new Member(client, (data) => {
      if (!data.due) return latency.add(Date.now() - data.at);
      lateness.add(Date.now() - data.due);
      if (++reminders > 1) member.fault("the reminder arrived twice");
    });
    member.subscribe(() => {
      scheduleReminder(client, member.id);
      member.startPublishing();
    });
    return {
      onPush: (push) => member.onPush(push),
      awaited: () => member.awaited() || (reminders === 0 && "the reminder"),
      onTimeout() {
        if (member.isSubscribed && reminders === 0) member.fault("the reminder never arrived");
        else member.onTimeout();
      },
    };
  });
}
