// The parameters, load shapes and thresholds of all scenarios (docs/operations/capacity.md#load-testing-a-deployment).
//
// connections.js stays connected and times pings, flood.js publishes, and resubscribe.js resumes every second.
//
//   URLS                    nodes or balancers, separated by commas (http://127.0.0.1:8000)
//   SHAPE                   plateau (the default), ramp-up, ramp-down, spike or soak
//   CLIENTS, DURATION       peak connections (100), and seconds (60, or 3600 for soak)
//   RATE, SIZE              messages per second from each client (10), and bytes of padding in each (128)
//   ROOM_PREFIX             stored rooms in which the clients may subscribe and publish (load-)
//   TOKEN, API_KEY          the clients' token, and the key with which the flood schedules its messages
//   ROOM_SIZE, ERROR_RATIO  k6 only: clients per room (10), and the fraction of clients that may fail (0.001)
//   Thresholds              HANDSHAKE_P95_MS (250), PING_P95_MS (30), MESSAGE_P95_MS (500), TIMEOUT_MS (10000)
//
// From a distant region, add the round-trip time to the thresholds, and three times that for a TLS handshake.
//
// Gatling and JMeter take the same parameters. Their clients wait for each reply, so a slow server gets less load.
// Copy Simulations.scala to your project's src/test/scala. JMeter 5 needs Java 11, and -G in distributed mode.
//
//   CLIENTS=200 mvn gatling:test -Dgatling.simulationClass=vencejo.Flood
//   jmeter -n -f -t vencejo.jmx -JSCENARIO=flood -JCLIENTS=200 -l results.csv && ./check.py results.csv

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
