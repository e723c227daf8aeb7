{{- $name := include "vencejo.name" . }}
{{- $pods := include "vencejo.node" . }}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $replicas := .Values.replicas }}
{{- if .Values.restore.args }}
  {{- $replicas = 0 }}
{{- else if and .Values.autoscaling.enabled $replicas }}
  {{- /* Omitting the field would reset it to 1. */}}
  {{- $replicas = dig "spec" "replicas" 0 $live | max $replicas }}
{{- end }}
{{- $hasNewDefaults := or .Release.IsInstall (dig "metadata" "annotations" "vencejo/defaults" "" $live) }}
{{- if not $hasNewDefaults }}
  {{- include "vencejo.checkDefaults" . }}
{{- end }}
{{- if and .Release.IsUpgrade $replicas }}
  {{- include "vencejo.checkUpgrade" (list . (sha256sum $pods)) }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "vencejo.metadata" (list . "") | nindent 2 }}
  annotations:
    checksum/pods: {{ sha256sum $pods | quote }}
    {{- if $hasNewDefaults }}
    vencejo/defaults: 0.7.0
    {{- end }}
spec:
  replicas: {{ $replicas }}
  serviceName: {{ $name }}-peers
  # No pod is ready without a quorum, so they must start together. Updates still go one at a time, but do not wait
  # for a lower pod that is down: "vencejo.checkUpgrade" and the preStop hook do.
  podManagementPolicy: Parallel
  # Before version 1.34, Kubernetes ignores this in a rolling update.
  minReadySeconds: {{ .Values.minReadySeconds }}
  selector:
    matchLabels: {app: {{ $name }}}
  template:
    {{- $pods | nindent 4 }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        {{- include "vencejo.claim" .Values.persistence | nindent 8 }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "vencejo.metadata" (list . "") | nindent 2 }}
data:
  cluster.toml: {{ toJson .Values.config }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "vencejo.metadata" (list . "") | nindent 2 }}
spec:
  # At any size, two pods may hold the quorum of a partition.
  maxUnavailable: 1
  selector:
    matchLabels: {app: {{ $name }}}
