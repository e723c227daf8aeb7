{{- if not .Values.existingSecret }}
{{- $old := (lookup "v1" "Secret" .Release.Namespace (include "vencejo.name" .)).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "vencejo.metadata" (list . "") | nindent 2 }}
  # Volumes and backups outlive the release, and are of little use without these.
  {{- include "vencejo.keep" . | nindent 2 }}
data:
  {{- range list "CLUSTER_SECRET" "ADMIN_PASSWORD" "AUTH_TOKEN_SECRET" "AUTH_API_KEY" "RESP_PASSWORD" }}
  VENCEJO_{{ . }}: {{ get $old (print "VENCEJO_" .) | default (randAlphaNum 48 | b64enc) }}
  {{- end }}
  {{- /* Adding it to an existing Secret would change what the hooks receive. */}}
  {{- if or (not $old) $old.VENCEJO_AUTH_HOOK_KEY }}
  VENCEJO_AUTH_HOOK_KEY: {{ $old.VENCEJO_AUTH_HOOK_KEY | default (randAlphaNum 48 | b64enc) }}
  {{- end }}
  VENCEJO_BACKUP_KEY: {{ $old.VENCEJO_BACKUP_KEY | default (randBytes 32 | b64enc) }}
{{- end }}
