{{- if .Values.backup.enabled }}
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "vencejo.metadata" (list . "-backup") | nindent 2 }}
spec:
  schedule: {{ quote .Values.backup.schedule }}
  suspend: {{ or (not .Values.replicas) (not (empty .Values.restore.args)) }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      {{- $args := concat (list "backup" "--to" (.Values.backup.to | default "/backups") "--require-encryption") .Values.backup.args }}
      {{- include "vencejo.job" (list . $args) | nindent 6 }}
{{- if not (or .Values.backup.existingClaim .Values.backup.to) }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "vencejo.metadata" (list . "-backups") | nindent 2 }}
  {{- include "vencejo.keep" . | nindent 2 }}
spec:
  {{- include "vencejo.claim" .Values.backup | nindent 2 }}
{{- end }}
{{- end }}
