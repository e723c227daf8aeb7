#!/usr/bin/env bash
# Installs the Python packages into .venv, and runs the drill.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

[[ -x .venv/bin/pip ]] || python3 -m venv .venv
.venv/bin/pip install --disable-pip-version-check --quiet -r requirements.txt
exec .venv/bin/python drill.py "$@"
