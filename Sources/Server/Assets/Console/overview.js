// The first screen: whether the cluster is healthy, and if not, why.

import { drainButton } from "./actions.js";
import { keys, outboxes, stalledConsumers } from "./backlogs.js";
import { slowestClients } from "./clients.js";
import { cluster } from "./cluster.js";
import { badge, card, h, name, note, table } from "./dom.js";
import { ownerChanges, timeline } from "./events.js";
import { age, bytes, count, plural, seconds } from "./format.js";
import { total } from "./metrics.js";
import { partitionMap } from "./partitions.js";
import { plot } from "./plot.js";
import { largestRooms } from "./rooms.js";
import { runbookLink } from "./runbook.js";

const statuses = () => cluster.members.flatMap(({ status }) => status ?? []);
/** Some nodes are down, and all of them have drained themselves first. */
const isRestarting = () => cluster.members.some(({ listing }) => listing.hasStopped) &&
  cluster.members.every(({ listing, error }) => listing.hasStopped || !error);
const failingWebhooks = () => [...new Set(cluster.members.flatMap((member) => member.failingWebhooks))];

/** What a failed check of `/health/socket` means. */
const socketProblems = Object.entries({
  loop: "has a blocked event loop", queues: "has many slow clients", backplane: "cannot route all messages in time",
});

const severities = ["critical", "warning", "info"];
/** @param {{severity: string}} a @param {{severity: string}} b */
const bySeverity = (a, b) => severities.indexOf(a.severity) - severities.indexOf(b.severity);

/** The active conditions, most severe first, each with the nodes that report it. */
function conditions() {
  /** @type {Map<string, import("./cluster.js").Condition & {nodes: string[]}>} */
  const merged = new Map();
  for (const { node, conditions = [] } of statuses()) {
    for (const condition of conditions) {
      const key = `${condition.name} ${condition.text}`;
      const { nodes = [], since = Infinity } = merged.get(key) ?? {};
      merged.set(key, { ...condition, since: Math.min(since, condition.since), nodes: [...nodes, node] });
    }
  }
  return [...merged.values()].sort(bySeverity);
}

/** Each node reports on the partitions that it owns. The lag is unknown unless all of them are covered. */
function regionState() {
  const reports = statuses().flatMap(({ region }) => region ?? []).sort((a, b) => b.revision - a.revision);
  if (!reports.length) return undefined;
  const [partitions, copying, lags, lagBytes] = ["partitions", "copying", "lagMilliseconds", "lagBytes"]
    .map((key) => reports.map(({ progress }) => progress[key]));
  const { role, peerID } = reports[0];
  const isKnown = peerID && role !== "fenced" && total(partitions) >= (cluster.status?.partitions.length ?? 1);
  const lag = isKnown ? Math.max(...lags) / 1000 : NaN;
  const trouble = !peerID ? "not paired" : role === "fenced" ? "stopped"
    : reports.every(({ silenceMilliseconds = Infinity }) => silenceMilliseconds > 3000) ? "interrupted"
    : total(copying) > 0 ? `copying ${plural(total(copying), "partition")}` : !isKnown ? "unknown"
    : lag > (ownScrape()?.sum("region_lag_objective_seconds") ?? NaN) ? "lagging" : "";
  const problems = [...new Set(reports.flatMap(({ problems }) => problems))];
  const knowsBacklog = isKnown && (role === "primary" || trouble !== "interrupted");
  return { ...reports[0], lag, lagBytes: knowsBacklog ? total(lagBytes) : NaN, trouble, problems };
}

function regions() {
  const region = regionState();
  if (!region) return false;
  const { role, generation, peerAddress, lag, lagBytes, trouble, problems } = region;
  return card("Regions",
    table(["This cluster", "Other cluster", "Replication", "#Lag", "#Backlog", "#Generation"], [[
      h("b", {}, role.replace("_", " ")), name(peerAddress || "–"),
      trouble ? badge("warning", trouble) : badge("good", "streaming"), seconds(lag), bytes(lagBytes),
      count(generation),
    ]], ""),
    problems.map((text) => note(name(text))));
}

/** What is wrong right now. Causes come before the symptoms that they explain. */
function findings() {
  /** @param {string | false | undefined} text @param {string} [runbook] */
  const warning = (text, runbook) => (text ? [{ severity: "warning", text, runbook }] : []);
  const replication = regionState()?.trouble;
  const all = [
    ...cluster.members.flatMap(({ name, error, listing }) =>
      warning(error && !listing.hasStopped && `${name} does not answer`, "nodeunreachable")),
    ...statuses().flatMap(({ causes = [] }) => causes).sort(bySeverity),
    ...statuses().flatMap(({ node, ready, drain, reason }) =>
      warning(!ready && !drain && `${node} is not ready: ${reason}`)),
    ...warning(statuses().find(({ health }) => health?.reason)?.health?.reason).map((finding) =>
      (cluster.status?.degraded ? { ...finding, severity: "critical", runbook: "quorumlost" }
        : isRestarting() ? { ...finding, severity: "info" } : finding)),
    // These become conditions only after a minute or more.
    ...cluster.members.flatMap(({ name, scrape, status }) => socketProblems.flatMap(([check, text]) => warning(
      !status?.degraded && scrape.by("socket_health", "check").get(check) === 0 && `${name} ${text}`,
      "socketsunhealthy"))),
    ...failingWebhooks().flatMap((webhook) => warning(`webhook ${webhook} is failing`, "webhookfailing")),
    ...warning(replication && `replication between regions: ${replication}`, "standbylagging"),
  ];
  return [...new Map(all.map((finding) => [finding.text, finding])).values()];
}

/** Only says "Healthy" if every node has just said so. */
export function verdict() {
  if (cluster.isStale) return { tone: "info", word: "Unknown" };
  const found = [...conditions(), ...findings()].map(({ severity }) => severity);
  const [tone, word] = found.includes("critical") || cluster.status?.degraded ? ["critical", "Critical"]
    : found.includes("warning") ? ["warning", "Needs attention"]
    : isRestarting() ? ["info", "In maintenance"]
    : statuses().length < cluster.members.length ? ["info", "Checking…"]
    : statuses().some(({ drain }) => drain) ? ["info", "In maintenance"] : ["good", "Healthy"];
  return { tone, word };
}

function findingList() {
  const rows = findings().map(({ severity, text, runbook }) => {
    // The sentences after the first one give the cure.
    const [problem, ...cure] = text.split(/\. (?=[A-Z])/);
    return h("li", {}, badge(severity, severity),
      h("div", {}, h("b", {}, name(problem)), cure.length > 0 && h("p", {}, name(cure.join(". ")))),
      runbookLink(runbook));
  });
  return !cluster.isStale && rows.length > 0 && h("ul.card.findings", { "aria-label": "What is wrong" }, rows);
}

function conditionList() {
  const rows = conditions().map(({ severity, text, name: kind, since, nodes, command, runbook }) => h("li", {},
    badge(severity, severity),
    h("div", {}, h("b", {}, name(text)),
      note(`${kind} for ${age(since)}, reported by ${nodes.join(", ")}. Start with `, h("code", {}, command))),
    runbookLink(runbook)));
  return rows.length > 0 && card("Active conditions", h("ul.conditions", {}, rows));
}

/** @param {import("./cluster.js").Member} member */
function nodeState({ status, error, listing }) {
  if (listing.hasStopped) return badge("info", "stopped");
  if (error) return h("span", { title: error }, badge("critical", listing.state === "down" ? "down" : "no answer"));
  if (!status) return badge("info", "checking");
  if (status.drain) return badge("info", status.drain.state === "empty" ? "drained" : status.drain.state);
  if (!status.ready) return badge("warning", "not ready");
  return ["self", "up"].includes(listing.state) ? badge("good", "ready") : badge("warning", listing.state);
}

/** Disk space, descriptors and certificates, marked if they run out. @param {import("./cluster.js").Status} [status] */
function resources(status) {
  const { freeBytes = NaN, totalBytes = NaN } = status?.disk ?? {};
  const { openFiles = NaN, openFilesLimit = NaN, certificateSecondsLeft: left = NaN } = status?.process ?? {};
  /** @param {boolean} isShort @param {string} text */
  const marked = (isShort, text) => (isShort ? badge("warning", text) : text);
  return [
    marked(freeBytes < totalBytes / 10, bytes(freeBytes)),
    marked(openFiles > openFilesLimit * 0.8, openFiles ? `${count(openFiles)} of ${count(openFilesLimit)}` : "–"),
    marked(left < 7 * 86400, left <= 0 ? "expired" : left ? `${seconds(left)} left` : "–"),
  ];
}

function nodes() {
  const columns = ["Node", "State", "#Partitions", "#Clients", "#Latency p95", "#CPU", "#Disk free", "#Descriptors",
    "#Certificate", "#Uptime", "#Version", "#"];
  return card("Nodes", table(columns, cluster.members.map((member) => {
    const { name, listing, status, figures } = member;
    return [
      [h(`b.key.${cluster.colour(name)}`, { title: listing.host }, name),
        listing.zone && h("span.muted", {}, ` zone ${listing.zone}`)],
      nodeState(member), count(status?.mode === "redis" ? NaN : listing.owned), count(figures.clients),
      seconds(figures.p95), figures.cpu >= 0 ? `${Math.round(figures.cpu * 100)}\u00a0%` : "–", ...resources(status),
      seconds(status?.uptimeSeconds), status?.version ?? "–", status && drainButton(status),
    ];
  }), "No nodes are known yet."));
}

/** One line per node, or their sum if colours would repeat. @param {string} title @param {string} key */
function byNode(title, key, format = count) {
  /** @param {import("./cluster.js").Point} point */
  const headline = (point) => total([...point.nodes.values()].map((figures) => figures[key] ?? NaN));
  /** @type {import("./plot.js").Series[]} */
  const series = cluster.members.length > 6
    ? [{ label: "all nodes", colour: "c0", value: headline }]
    : cluster.members.map(({ name }) =>
      ({ label: name, colour: cluster.colour(name), value: (point) => point.nodes.get(name)?.[key] ?? NaN }));
  return { title, format, headline, series };
}

const ownScrape = () => cluster.members.find(({ name }) => name === cluster.status?.node)?.scrape;

/** @returns {import("./plot.js").Plot[]} */
const plots = () => [
  byNode("Publishes per second", "publishes"),
  byNode("Deliveries per second", "deliveries"),
  {
    title: "Delivery latency, p95",
    format: seconds,
    headline: ({ latency }) => latency.p95,
    series: [["p50", "info"], ["p95", "ink"], ["p99", "c3"]].map(([label, colour]) =>
      ({ label, colour, value: ({ latency }) => latency[label] })),
    objective: ownScrape()?.by("slo_seconds", "objective").get("message_p95"),
  },
  byNode("Clients", "clients"),
  byNode("Drops and errors per second", "problems"),
  {
    ...byNode("Memory", "memory", bytes),
    objective: ownScrape()?.sum("process_memory_limit_bytes"),
    objectiveName: "limit per node",
  },
];

function webhooks() {
  const columns = ["events_total", "failures_total", "dead_letters_total", "backlog_bytes"].map((suffix) =>
    cluster.members.map(({ scrape }) => scrape.by(`webhook_receiver_${suffix}`, "webhook")));
  const rows = [...new Set(columns.flat().flatMap((values) => [...values.keys()]))].sort().map((webhook) => {
    const [delivered, failures, dead, backlog] =
      columns.map((nodes) => total(nodes.map((values) => values.get(webhook) ?? NaN)));
    const state = failingWebhooks().includes(webhook) ? [" ", badge("warning", "failing")] : [];
    return [[name(webhook), ...state], count(delivered), count(failures), count(dead), bytes(backlog)];
  });
  return rows.length > 0 &&
    card("Webhooks", table(["Webhook", "#Delivered", "#Failures", "#Dead letters", "#Backlog"], rows, ""));
}

function backups() {
  const [time, failed, size, duration] =
    ["last_success_timestamp_seconds", "last_run_failed", "size_bytes", "duration_seconds"]
      .map((suffix) => ownScrape()?.sum(`backup_${suffix}`) ?? NaN);
  return (time > 0 || failed > 0) && card("Backups", failed > 0 && h("p.problem", {}, "The last backup failed."),
    table(["Last success", "#Size", "#Duration"],
      time > 0 ? [[`${age(time * 1000)} ago`, bytes(size), seconds(duration)]] : [], "No backup has succeeded yet."));
}

function warnings() {
  const texts = [...new Set(statuses().flatMap(({ warnings, advice = [] }) =>
    warnings.filter((text) => !advice.includes(text))))];
  return texts.length > 0 && h("details.card", {},
    h("summary", {}, plural(texts.length, "warning"), h("span.muted.preview", {}, name(texts[0]))),
    texts.map((text) => note(name(text))));
}

/** @param {import("./api.js").Query} query */
export function overview(query) {
  const { tone, word } = verdict();
  const isRedis = cluster.status?.mode === "redis";
  const ranges = [5, 15, 60];
  const minutes = ranges.find((range) => `${range}` === query.minutes) ?? 60;
  const marks = ownerChanges();
  const ready = `${statuses().filter(({ ready }) => ready).length} of ${plural(cluster.members.length, "node")} ready`;
  return [
    h("div.spread", {}, h("h1", { "aria-live": "polite" }, badge(tone, word)),
      !cluster.isStale && note(isRedis ? "Redis mode: all but the list of clients is about this node" : ready)),
    h("div.stack", {}, findingList(), conditionList()),
    h("div.stack", { id: "nodes" }, nodes(), regions()),
    h("nav", { "aria-label": "Time range" }, ranges.map((range) =>
      h("a", { href: `#overview?minutes=${range}`, "aria-current": range === minutes && "true" }, `${range} min`))),
    h("div.grid", {}, plots().map((each) => plot(each, minutes * 60_000, marks))),
    h("div.grid.halves", {}, partitionMap(), timeline(minutes * 60_000)),
    h("div.grid.halves", {}, largestRooms(), slowestClients(),
      !isRedis && [keys(), stalledConsumers(), outboxes(), webhooks(), backups()]),
    warnings(),
  ];
}
