"""The source tree that these tests belong to."""

from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
DEPLOY = ROOT / "deploy"
RUNNER = ROOT / "Tests/Python/run.py"
