{{/* Short enough for the suffixes of Jobs and pods. */}}
{{- define "vencejo.name" -}}
{{- $name := contains "vencejo" .Release.Name | ternary .Release.Name (print .Release.Name "-vencejo") -}}
{{- .Values.fullnameOverride | default $name | replace "." "-" | trunc 44 | trimSuffix "-" -}}
{{- end }}

{{- define "vencejo.peers" -}}
{{ include "vencejo.name" . }}-peers.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* Includes the namespace, so that nodes on cloned volumes elsewhere are rejected. */}}
{{- define "vencejo.cluster" -}}
{{- $name := print (include "vencejo.name" .) "." .Release.Namespace -}}
{{- le (len $name) 64 | ternary $name (print (trunc 55 $name) "-" (sha256sum $name | trunc 8)) -}}
{{- end }}

{{/* Takes the context and a suffix for the name. */}}
{{- define "vencejo.metadata" -}}
{{- $ := first . -}}
name: {{ include "vencejo.name" $ }}{{ last . }}
namespace: {{ $.Release.Namespace | quote }}
labels:
  app.kubernetes.io/name: vencejo
  app.kubernetes.io/instance: {{ $.Release.Name | quote }}
  app.kubernetes.io/managed-by: {{ $.Release.Service }}
{{- end }}

{{/* Annotations for what must outlive the release. Argo CD would prune it in spite of Helm's policy. */}}
{{- define "vencejo.keep" -}}
annotations:
  helm.sh/resource-policy: keep
  argocd.argoproj.io/sync-options: Prune=false,Delete=false
  argocd.argoproj.io/compare-options: IgnoreExtraneous
{{- end }}

{{- define "vencejo.claim" -}}
accessModes: [ReadWriteOnce]
resources: {requests: {storage: {{ .size }}}}
{{- with .storageClass }}
storageClassName: {{ eq . "-" | ternary "" . | quote }}
{{- end }}
{{- end }}

{{/* What nodes and jobs share. Ends in the list of volumes, which the caller may continue. */}}
{{- define "vencejo.pod" -}}
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
volumes:
  - {name: config, configMap: {name: {{ include "vencejo.name" . }}}}
  - {name: tmp, emptyDir: {}}
  {{- with .Values.tls.secretName }}
  - {name: tls, secret: {secretName: {{ . }}}}
  {{- end }}
  {{- with .Values.tls.meshSecretName }}
  - {name: mesh-tls, secret: {secretName: {{ . }}}}
  {{- end }}
  {{- range .Values.extraVolumes }}
  - {{ toJson . }}
  {{- end }}
{{- end }}

{{/* Variables that `env` can override. */}}
{{- define "vencejo.env" -}}
HAND_OVER_SECONDS: {{ int .Values.handOverSeconds | quote }}
VENCEJO_CONFIG: /etc/vencejo/cluster.toml
VENCEJO_CLUSTER_NAME: {{ include "vencejo.cluster" . }}
VENCEJO_GOSSIP_DISCOVERY: {{ include "vencejo.peers" . }}
VENCEJO_NODE_HOST: $(VENCEJO_NODE).{{ include "vencejo.peers" . }}
VENCEJO_NODE_BIND: {{ quote .Values.bindAddress }}
VENCEJO_NODE_ZONE: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
VENCEJO_NODE_DATA_DIR: /var/lib/vencejo/data
VENCEJO_NODE_RESP_PORT: {{ ternary 6379 0 .Values.redis.enabled }}
VENCEJO_ADMIN_HOST: {{ quote .Values.bindAddress }}
VENCEJO_DRAIN_BUDGET: {{ .Values.drainSeconds }}s
{{- if .Values.tls.secretName }}
VENCEJO_TLS_CERTIFICATES: /run/tls/tls.crt
VENCEJO_TLS_KEYS: /run/tls/tls.key
VENCEJO_TLS_REQUIRED: true
{{- end }}
{{- if .Values.tls.admin }}
{{- $_ := required "tls.admin needs tls.secretName" .Values.tls.secretName }}
VENCEJO_ADMIN_TLS: true
SSL_CERT_FILE: /run/tls/ca.crt
{{- end }}
{{- if .Values.tls.meshSecretName }}
VENCEJO_MESH_TLS_CA: /run/mesh-tls/ca.crt
VENCEJO_MESH_TLS_CERTIFICATE: /run/mesh-tls/tls.crt
VENCEJO_MESH_TLS_KEY: /run/mesh-tls/tls.key
{{- end }}
{{- end }}

{{/* Takes the context, optionally another Secret, and the source of the node's name. Ends in the list of mounts. */}}
{{- define "vencejo.container" -}}
{{- $ := first . -}}
image: {{ $.Values.image.repository }}:{{ $.Values.image.tag | default $.Chart.AppVersion }}
imagePullPolicy: {{ $.Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
envFrom:
  - secretRef: {name: {{ $.Values.existingSecret | default (include "vencejo.name" $) }}}
  {{- range rest (initial .) | compact }}
  - secretRef: {name: {{ quote . }}}
  {{- end }}
env:
  - name: VENCEJO_NODE
    {{ last . }}
  {{- $env := include "vencejo.env" $ | fromYaml }}
  {{- range $name, $value := $.Values.env }}
  {{- $_ := set $env $name $value }}
  {{- if kindIs "invalid" $value }}{{ $_ := unset $env $name }}{{ end }}
  {{- end }}
  {{- range $name, $value := $env }}
  - name: {{ $name }}
    {{- if kindIs "map" $value }}
    valueFrom: {{ toJson $value }}
    {{- else }}
    value: {{ kindIs "string" $value | ternary $value (toJson $value) | quote }}
    {{- end }}
  {{- end }}
volumeMounts:
  - {name: config, mountPath: /etc/vencejo}
  - {name: tmp, mountPath: /tmp}
  {{- if $.Values.tls.secretName }}
  - {name: tls, mountPath: /run/tls}
  {{- end }}
  {{- if $.Values.tls.meshSecretName }}
  - {name: mesh-tls, mountPath: /run/mesh-tls}
  {{- end }}
  {{- range $.Values.extraVolumeMounts }}
  - {{ toJson . }}
  {{- end }}
{{- end }}

{{/* A Job that runs a command with the first node's configuration. Takes the context and the arguments. */}}
{{- define "vencejo.job" -}}
{{- $ := first . }}
{{- $name := include "vencejo.name" $ }}
{{- $command := first (last .) }}
{{- $backup := ternary dict $.Values.backup (eq $command "bootstrap") }}
{{- $hasClaim := and $backup (not $backup.to) -}}
backoffLimit: 2
template:
  metadata:
    labels: {{ merge (dict "app" (print $name "-" $command)) ($.Values.podLabels | default dict) | toJson }}
  spec:
    restartPolicy: Never
    automountServiceAccountToken: false
    {{- with $backup.serviceAccountName }}
    serviceAccountName: {{ quote . }}
    {{- end }}
    {{- include "vencejo.pod" $ | nindent 4 }}
      {{- if $hasClaim }}
      - name: backups
        persistentVolumeClaim: {claimName: {{ $.Values.backup.existingClaim | default (print $name "-backups") }}}
      {{- end }}
      {{- if eq $command "restore" }}
      - {name: data, persistentVolumeClaim: {claimName: data-{{ $name }}-0}}
      {{- end }}
    containers:
      - name: {{ $command }}
        command: {{ prepend (last .) "vencejo" | toStrings | toJson }}
        resources: {{ toJson $.Values.jobResources }}
        {{- include "vencejo.container" (list $ $backup.existingSecret (print "value: " $name "-0")) | nindent 8 }}
          {{- if eq $command "restore" }}
          - {name: data, mountPath: /var/lib/vencejo}
          {{- end }}
          {{- if $hasClaim }}
          - {name: backups, mountPath: /backups}
        workingDir: /backups
          {{- end }}
{{- end }}
