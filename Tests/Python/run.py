"""Runs one of the tests' programs as a module of this package.

Usage: python Tests/Python/run.py FOLDER/PROGRAM.py [ARGUMENT ...]

The comment at the top of each program names its arguments. Most take the path of vencejo, and the names of drills:

    .build/venv/bin/python Tests/Python/run.py Edits/moderation.py .build/debug/vencejo offsets
"""

import runpy
import sys
from pathlib import Path

PACKAGE = Path(__file__).resolve().parent
ROOT = PACKAGE.parents[1]


def module(name: str) -> str:
    """The name may also be a path to the program, as a shell completes it."""
    for path in (PACKAGE / name).resolve(), Path(name).resolve():
        if path.is_file() and path.suffix == ".py" and PACKAGE in path.parent.parents:
            return ".".join(path.relative_to(ROOT).with_suffix("").parts)
    sys.exit(f"{name} is not a program in a folder of {PACKAGE}\n\n{__doc__}")


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    sys.path[0] = str(ROOT)
    runpy.run_module(module(sys.argv.pop(1)), run_name="__main__", alter_sys=True)
