"""A cluster whose nodes are restarted, added and removed. Each of its processes has a log of its own."""


from ..harness.processes import TIED
from ..harness.region import Region
from ..harness.waiting import until

GATEWAY, REDIS, GOSSIP = 8000, 6379, 7947
# How many seconds anything may take on a busy machine.
PATIENCE = 90


def port(base, index):
    return base + 10 * index


class Cluster(Region):
    def launch(self, name, *command, **options):
        """Starts a process that cannot outlive the calling thread, even if this script is killed."""
        return self.spawn(*TIED, *command, log=f"{name}.log", **options)

    def last_lines(self, name, count):
        return (self.folder / f"{name}.log").read_text(errors="replace").strip().splitlines()[-count:]

    def start_node(self, index, *options):
        name = f"n{index + 1}"
        self.nodes[index] = self.launch(name, "vencejo", "serve", "--node", name, *options)

    def join(self):
        """Starts one more node, without waiting for it."""
        self.size += 1
        self.write({"cluster.replication_factor": self.size - 1})
        self.start_node(self.size - 1, "--join", f"{self.host}:{GOSSIP}")

    def check_running(self):
        for index, node in self.nodes.items():
            assert node.poll() is None, f"n{index + 1} has exited: {self.last_lines(f'n{index + 1}', 5)}"

    def await_url(self, url, process):
        def answers():
            self.check_running()
            number, _, path = url.removeprefix("http://localhost:").partition("/")
            return self.http(int(number), "/" + path)[0] == 200

        until(answers, url, PATIENCE, ignoring=[OSError])

    def await_status(self):
        """Waits until `vencejo status` exits with 0, as the manual asks before the next change."""

        def is_healthy():
            self.check_running()
            return self.launch("status", "vencejo", "status").wait(PATIENCE) == 0

        until(is_healthy, lambda: "a good status:\n" + self.run("vencejo", "status", check=False), 2 * PATIENCE, 0.5)
