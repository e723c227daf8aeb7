// The parameters, load shapes and thresholds of all scenarios (docs/operations/capacity.md#load-testing-a-deployment).

/** @type {(name: string, fallback: number) => number} */
export function parameter(name, fallback) {
  const value = Number(__ENV[name] || fallback);
  if (!(value > 0 && Number.isFinite(value))) throw new Error(`${name} must be a positive number`);
  return value;
}

/**
 * When the client with a rank from 0 to 1 arrives and leaves, as fractions of the run.
 * @type {Record<string, (rank: number) => [number, number]>}
 */
const shapes = {
  "ramp-up": (rank) => [0.9 * rank, 1],
  plateau: (rank) => [0.1 * rank, 1],
  "ramp-down": (rank) => [0, 1 - 0.9 * rank],
  spike: (rank) => (rank < 0.1 ? [0, 1] : [0.4, 0.6]),
  soak: (rank) => [0.02 * rank, 1],
};

const shape = __ENV.SHAPE || "plateau";
if (!shapes[shape]) throw new Error(`SHAPE must be one of ${Object.keys(shapes).join(", ")}`);
const clients = parameter("CLIENTS", 100);
const duration = parameter("DURATION", shape === "soak" ? 3600 : 60);
export const urls = (__ENV.URLS || "http://127.0.0.1:8000").split(",");
const roomSize = parameter("ROOM_SIZE", 10);
const errorRatio = Number(__ENV.ERROR_RATIO || 0.001);
if (!(errorRatio >= 0 && errorRatio < 1)) throw new Error("ERROR_RATIO must be at least 0 and less than 1");
export const timeoutMs = parameter("TIMEOUT_MS", 10000);
export const messageP95 = `p(95)<=${parameter("MESSAGE_P95_MS", 500)}`;

/** @param {number} index counts the clients from 0 */
export function planFor(index) {
  const [arrival, departure] = shapes[shape](index / clients);
  return {
    url: urls[index % urls.length],
    room: `${__ENV.ROOM_PREFIX || "load-"}${Math.floor(index / roomSize)}`,
    delaySeconds: arrival * duration,
    stayMs: (departure - arrival) * duration * 1000,
  };
}

/** @param {Record<string, string[]>} thresholds the scenario's own */
export function optionsWith(thresholds) {
  const maxDuration = `${Math.ceil(duration + timeoutMs / 1000) + 60}s`;
  // Successes are counted, because k6 passes a threshold on failures when clients hang or a script throws.
  const required = Math.ceil(clients * (1 - errorRatio));
  return {
    scenarios: { [shape]: { executor: "per-vu-iterations", vus: clients, iterations: 1, maxDuration } },
    summaryTrendStats: ["min", "avg", "p(95)", "p(99)", "max", "count"],
    thresholds: {
      clients_completed: [`count>=${required}`],
      handshake_latency: [`p(95)<=${parameter("HANDSHAKE_P95_MS", 250)}`],
      ...thresholds,
    },
  };
}
