"""Cuts the power of all nodes at once while clients write and read in every way, and then checks each promise.

    power_cuts.py PROGRAM [--cuts N] [--nodes 1] [--sync everysec]

Whatever was acknowledged, delivered or read must be there afterwards: once, at its offset, and in its epoch. Every
other cut tears the unsynced writes instead of dropping them. With `--sync everysec` the drill must fail, which shows
that it can see a loss. Needs a C compiler, redis-py and websockets.
"""

import argparse
import json
import random
import re
import signal
import sys
import threading
import time
from collections import Counter, defaultdict
from pathlib import Path

from ..harness.cluster import API_KEY, Cluster
from ..harness.processes import TIED
from ..harness.waiting import until
from .disks import Disk
from .ways import SETTINGS, WAYS, Ports


class Site(Cluster):
    def __init__(self, count):
        super().__init__()
        self.wrapper, self.library = TIED, self.folder / "platter.so"
        self.run("cc", "-shared", "-fPIC", "-o", self.library, Path(__file__).with_name("platter.c"))
        self.disks = [Disk(self.folder / f"data/n{n}", self.folder / f"platter{n}") for n in range(1, count + 1)]
        self.ports = [Ports(self.host, index) for index in range(count)]

    def start_node(self, index):
        disk = self.disks[index]
        disk.power_on()
        super().start_node(index, LD_PRELOAD=str(self.library), PLATTER=str(disk.platter))

    def power_on(self, sync):
        settings = {"auth_api_key": API_KEY, "log_sync": sync, "keys_sync": sync, "log_wal_file_size": "1MiB"}
        self.serve(SETTINGS, nodes=len(self.disks), gateway_protect_streams="false", **settings)

    def lose_power(self, is_torn):
        for ending in signal.SIGSTOP, signal.SIGKILL:
            self.signal(ending)
        for process, disk in zip(self.nodes.values(), self.disks):
            process.wait()
            disk.lose_power(is_torn)


def work_until_cut(site, promises, is_torn):
    """Runs each way at some node, and cuts the power once all have had a few answers."""
    answers, errors, is_over = Counter(), {}, threading.Event()

    def work(way):
        while not is_over.is_set():
            try:
                for promise in way(random.choice(site.ports)):
                    promises[way.__name__].add(promise)
                    answers[way.__name__] += 1
            except Exception as error:  # A refusal or a lost connection promises nothing.
                errors[way.__name__] = error
            is_over.wait(0.1)

    def idle():
        return {way.__name__: errors.get(way.__name__) for way in WAYS if answers[way.__name__] < 5}

    threads = [threading.Thread(target=work, args=[way], daemon=True) for way in WAYS]
    for thread in threads:
        thread.start()
    until(lambda: not idle(), lambda: f"answers to {idle()}")
    time.sleep(random.random())
    is_over.set()
    site.lose_power(is_torn)
    for thread in threads:
        thread.join(60)


def read(node, kind, place):
    """The epoch of a place, and the offsets of each text in it. Only histories have positions."""
    if kind == "list":
        with node.redis() as redis:
            rows, page = [{"data": text} for text in redis.lrange(place, 0, -1)], {}
    elif kind == "history":
        page = node.api("history", channel=place, limit=100)
        rows = page.get("publications", [])
        while rows and page.get("publications"):
            since = {"offset": rows[-1]["offset"], "epoch": page["epoch"]}
            page = node.api("history", channel=place, limit=100, since=since)
            rows += page.get("publications", [])
    else:
        method, field = ("map_read_state", "entries") if kind == "table" else ("scheduled", "messages")
        page = node.api(method, channel=place, limit=100)
        rows = page.get(field, [])
        while page.get("cursor"):
            page = node.api(method, channel=place, limit=100, cursor=page["cursor"])
            rows += page.get(field, [])
    offsets = defaultdict(list)
    for row in rows:
        for text in set(re.findall(r"text-\d+", json.dumps(row))):
            offsets[text].append(row.get("offset"))
    return page.get("epoch"), offsets


def broken(node, promises):
    """How many promises are broken, by way and by what has happened."""
    places = {(promise.kind, promise.place) for made in promises.values() for promise in made}
    found = {place: read(node, *place) for place in places}
    faults = Counter()
    for way, made in promises.items():
        for promise in made:
            epoch, offsets = found[promise.kind, promise.place]
            offsets = offsets[promise.text]
            if len(offsets) != 1:
                faults[f"{way}: {'repeated' if offsets else 'lost'}"] += 1
            elif promise.offset not in (None, offsets[0]) or promise.epoch not in (None, epoch):
                faults[f"{way}: moved"] += 1
    return faults


def audit(site, promises):
    """Only a script's or a transaction's messages may still be on their way to their rooms."""

    def settled():
        faults = broken(random.choice(site.ports), promises)
        may_arrive = ("redis_script: lost", "redis_transaction: lost")
        return None if faults and all(fault in may_arrive for fault in faults) else [faults]

    return until(settled, "the messages of scripts and transactions", pause=0.3, ignoring=[Exception])[0]


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program")
    parser.add_argument("--cuts", type=int, default=20)
    parser.add_argument("--nodes", type=int, choices=[1, 3], default=3)
    parser.add_argument("--sync", choices=["always", "everysec"], default="always")
    options = parser.parse_args()
    promises = defaultdict(set)
    with Site(options.nodes) as site:
        site.power_on(options.sync)
        if options.sync == "everysec":
            # A cut before the first sync would undo the cluster's founding. A clean stop syncs.
            for process in site.nodes.values():
                process.terminate()
                process.wait()
            site.power_on(options.sync)
        for cut in range(1, options.cuts + 1):
            work_until_cut(site, promises, is_torn=cut % 2 == 0)
            site.power_on(options.sync)
            faults = audit(site, promises)
            if options.sync == "everysec" and "publish: lost" not in faults:
                # The cut came right after a sync. It has still begun new epochs.
                promises.clear()
                continue
            if faults:
                sys.exit(f"cut {cut} broke promises: {dict(faults)}")
            print(f"cut {cut}: all {sum(map(len, promises.values()))} promises in {len(promises)} ways hold")
    print("passed")


if __name__ == "__main__":
    main()
