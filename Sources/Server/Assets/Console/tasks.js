// Work that goes on for as long as a view asks for it, such as following a room.

/** @type {Map<string, AbortController>} */
const running = new Map();
/** @type {Set<string>} */
const wanted = new Set();

/** Starts a task, unless it has been started. @param {unknown[]} key @param {(signal: AbortSignal) => unknown} task */
export function keepRunning(key, task) {
  const id = JSON.stringify(key);
  wanted.add(id);
  if (running.has(id)) return;
  const controller = new AbortController();
  running.set(id, controller);
  task(controller.signal);
}

/** Aborts the tasks that nobody has asked for since the previous call. */
export function stopUnwanted() {
  for (const [id, controller] of running) {
    if (wanted.has(id)) continue;
    running.delete(id);
    controller.abort();
  }
  wanted.clear();
}

/** @param {number} milliseconds */
export const sleep = (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds));
