import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";

/**
 * Starts an empty node for one test, and returns its addresses and secrets.
 * @param {import("node:test").TestContext} t
 * @returns {Promise<Record<string, any>>}
 */
export async function startVencejo(t) {
  const options = ["--free-ports", "--json", "--config", "cluster.toml"];
  const node = spawn("vencejo", ["dev", ...options], { stdio: ["ignore", "pipe", "inherit"] });
  await once(node, "spawn");
  const exited = once(node, "exit");
  t.after(() => {
    node.kill();
    return exited;
  });
  for await (const ready of createInterface(node.stdout)) return JSON.parse(ready);
  throw new Error("vencejo dev did not start: see its stderr");
}
