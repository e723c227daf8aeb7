{{- if .Values.monitoring.enabled }}
{{- $cluster := include "vencejo.cluster" . }}
{{- $metadata := include "vencejo.metadata" (list . "") | fromYaml }}
{{- $_ := merge $metadata.labels .Values.monitoring.labels }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- toYaml $metadata | nindent 2 }}
spec:
  selector:
    matchLabels: {app: {{ include "vencejo.name" . }}}
  podMetricsEndpoints:
    - port: admin
      interval: 10s
      # Some metrics have a `namespace` label of their own.
      honorLabels: true
      relabelings:
        - {targetLabel: job, replacement: vencejo}
        - {targetLabel: vencejo_cluster, replacement: {{ $cluster }}}
        - {targetLabel: instance, sourceLabels: [namespace, pod], separator: /}
      {{- if .Values.tls.admin }}
      scheme: https
      tlsConfig:
        serverName: {{ include "vencejo.peers" . }}
        ca: {secret: {name: {{ .Values.tls.secretName }}, key: ca.crt}}
      {{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- toYaml $metadata | nindent 2 }}
spec:
  {{- $rules := .Files.Get "rules.yml" }}
  {{- if .Values.monitoring.extraRules }}
  {{- $rules = print $rules (.Files.Get "rules-extra.yml" | splitList "\ngroups:\n" | last) }}
  {{- end }}
  {{- $rules | replace `job="vencejo"` (printf "vencejo_cluster=%q" $cluster) | nindent 2 }}
{{- end }}
