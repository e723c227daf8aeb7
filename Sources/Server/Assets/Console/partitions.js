// Who owns which partition, and in what state it is.

import { moveButton } from "./actions.js";
import { cluster } from "./cluster.js";
import { badge, card, choice, field, filters, h, note, table } from "./dom.js";
import { count, plural } from "./format.js";

const shownMax = 256;

/** Each partition as its owner sees it, if that answers. Those with problems come first. */
function survey() {
  const owners = new Map(cluster.members.map(({ name, status }) => [name, status && {
    partitions: new Map(status.partitions.map((partition) => [partition.id, partition])),
    loads: new Map(status.load?.partitions.map((load) => [load.id, load])),
  }]));
  return (cluster.status?.partitions ?? []).map((seen) => {
    const owner = owners.get(seen.owner ?? "");
    const partition = owner?.partitions.get(seen.id) ?? seen;
    const load = owner?.loads.get(seen.id);
    const [rank, tone, state] = !partition.owner || partition.degraded ? [0, "critical", "no owner"]
      : partition.faulty || seen.faulty ? [0, "critical", "damaged"]
      : !owner ? [1, "warning", "owner does not answer"]
      : partition.missingCopies ? [1, "warning", `${plural(partition.missingCopies, "replica")} missing`]
      : load?.hot ? [2, "warning", "hot"] : [3, "good", "healthy"];
    return { ...partition, rank, tone, state, operations: owner ? (load?.operations ?? 0) : NaN };
  }).sort((a, b) => a.rank - b.rank || a.id - b.id);
}

export function partitionMap() {
  const all = survey();
  const states = new Map(all.map(({ state, tone }) => [state, tone]));
  const shown = all.slice(0, shownMax).sort((a, b) => a.id - b.id);
  const owners = new Set([...cluster.members.map(({ name }) => name), ...shown.map(({ owner }) => owner)]);
  return all.length > 0 && card("Partitions", h("a.more", { href: "#partitions" }, "All partitions"),
    h("div.strips", { "aria-hidden": "true" }, [...owners].flatMap((owner) => [
      h("span.muted", {}, owner ?? "none"),
      h("div.map", {}, shown.filter((each) => each.owner === owner).map(({ id, rank, tone, state }) =>
        h(`a.${rank ? cluster.colour(owner) : "critical"}.${tone === "good" ? "" : "hollow"}`,
          { href: `#partitions?id=${id}`, tabindex: -1, title: `p${id} · ${state}` }))),
    ])),
    h("div.legend", {}, [...states].map(([state, tone]) =>
      badge(tone, `${plural(all.filter((each) => each.state === state).length, "partition")}: ${state}`))));
}

/** @param {import("./api.js").Query} query */
export function partitions({ id = "", owner = "all", sort }) {
  if (cluster.status?.mode === "redis") return card("Partitions", note("Redis mode has no partitions."));
  const found = survey().filter((each) =>
    ["", `${each.id}`, `p${each.id}`].includes(id.trim()) && ["all", each.owner].includes(owner));
  if (sort === "operations" || sort === "rooms") found.sort((a, b) => (b[sort] || 0) - (a[sort] || 0));
  const rows = found.slice(0, shownMax).map((each) => [
    `p${each.id}`, badge(each.tone, each.state),
    each.owner ? h(`span.key.${cluster.colour(each.owner)}`, {}, each.owner) : "–", each.replicas.join(", "),
    `${each.term}`, count(each.rooms), count(each.operations), moveButton(each),
  ]);
  return card("Partitions",
    filters(field("Number", "id", { value: id }),
      choice("Owner", "owner", ["all", ...cluster.members.map(({ name }) => name)], owner),
      choice("Sort by", "sort", ["state", "operations", "rooms"], sort)),
    table(["Partition", "State", "Owner", "Replicas", "#Term", "#Rooms", "#Operations/s", "#"], rows, "None match."),
    found.length > rows.length && note(`${rows.length} of ${plural(found.length, "partition")}`));
}
