"""A data directory that can lose its power. Its node runs with platter.c."""

import random
import shutil
import subprocess
from pathlib import Path

SECTOR = 512
# The node writes these without a sync, and their inodes and times tell it whether the directory is a copy.
UNTOUCHED = {"LOCK", "SEAL"}


def identities(folder):
    """The names that platter.c gives to the copies of a folder and of everything in it, by path."""
    command = ["find", folder, "-exec", "stat", "--format", "%i-%.9W %n", "{}", "+"]
    lines = subprocess.run(command, check=True, capture_output=True, text=True).stdout.splitlines()
    return {Path(path): identity for identity, path in (line.split(" ", 1) for line in lines)}


def tear(synced, written):
    """A file of which the disk has stored some of the unsynced sectors, in any order."""
    size = random.choice([len(synced), len(written)])
    versions = [version.ljust(size, b"\0") for version in (synced, written)]
    return b"".join(random.choice(versions)[at : at + SECTOR] for at in range(0, size, SECTOR))[:size]


class Disk:
    def __init__(self, data, platter):
        self.data, self.platter = data, platter
        data.mkdir(parents=True)

    def power_on(self):
        """Puts all that the directory has on the platter."""
        shutil.rmtree(self.platter, ignore_errors=True)
        self.platter.mkdir()
        names = identities(self.data)
        for path, identity in names.items():
            if path.is_dir():
                lines = (f"{'d' if each.is_dir() else 'f'} {names[each]} {each.name}\n" for each in path.iterdir())
                (self.platter / identity).write_text("".join(lines))
            else:
                shutil.copyfile(path, self.platter / identity)

    def lose_power(self, is_torn):
        """Leaves only what is on the platter, and if `is_torn`, some sectors more. The node must be dead."""
        names = identities(self.data)
        written = {name: path.read_bytes() for path, name in names.items() if is_torn and path.is_file()}

        def rebuild(folder, identity):
            entries = [line.split(" ", 2) for line in self.synced(identity).decode().splitlines()]
            for path in set(folder.iterdir()) - {folder / name for _, copy, name in entries}:
                if path.name not in UNTOUCHED:
                    shutil.rmtree(path) if path.is_dir() else path.unlink()
            for kind, copy, name in entries:
                if kind == "d":
                    (folder / name).mkdir(exist_ok=True)
                    rebuild(folder / name, copy)
                elif name not in UNTOUCHED:
                    contents = self.synced(copy)
                    if names.get(folder / name) != copy:
                        (folder / name).unlink(missing_ok=True)
                    (folder / name).write_bytes(tear(contents, written[copy]) if copy in written else contents)

        rebuild(self.data, names[self.data])

    def synced(self, identity):
        """What was never synced is empty."""
        copy = self.platter / identity
        return copy.read_bytes() if copy.exists() else b""
