apiVersion: v2
name: vencejo
description: A clustered message broker for WebSocket fleets that needs no Redis
version: 0.7.0
appVersion: 0.7.0
kubeVersion: ">=1.28.0-0"
