#!/usr/bin/env bash
# Runs the workspace at http://localhost:5000 until Ctrl-C.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

if ! command -v vencejo >/dev/null; then
    echo "vencejo is not on your PATH: see docs/getting-started/development.md" >&2
    exit 1
fi
[[ -x .venv/bin/pip ]] || python3 -m venv .venv
.venv/bin/pip install --disable-pip-version-check --quiet -r requirements.txt

VENCEJO_AUTH_TOKEN_SECRET=$(openssl rand -hex 32)
VENCEJO_AUTH_API_KEY=$(openssl rand -hex 32)
export VENCEJO_AUTH_TOKEN_SECRET VENCEJO_AUTH_API_KEY
# The node prints a line once it is ready, and stops when this process does.
read -r ready < <(exec vencejo dev --config cluster.toml --json)
# If you run Redis on port 6379, the node has chosen another port.
REDIS_URL=$(.venv/bin/python -c 'import json; print(json.loads(input())["redis"])' <<<"$ready")

REDIS_URL=$REDIS_URL .venv/bin/python worker.py &
worker=$!
trap 'kill "$worker" 2>/dev/null' EXIT
.venv/bin/python -m flask run
