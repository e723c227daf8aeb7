{{/*
Refuses to upgrade a release that was installed before version 0.7.0, unless its values choose between the old and the
new defaults. They must keep saying so, because Helm forgets what an earlier upgrade was told.
*/}}
{{- define "vencejo.checkDefaults" -}}
{{- $config := regexReplaceAll "(?m)^\\s*#.*$" .Values.config "" }}
{{- $env := dict }}
{{- range $name, $value := .Values.env }}
  {{- if not (kindIs "invalid" $value) }}{{ $_ := set $env $name (toString $value) }}{{ end }}
{{- end }}
{{- $secretName := .Values.existingSecret | default (include "vencejo.name" .) }}
{{- $secret := (lookup "v1" "Secret" .Release.Namespace $secretName).data | default dict }}
{{- $all := concat (list $config) (keys $env) (keys $secret) | join "\n" | lower }}
{{- $choices := list }}

{{- if not (contains "default_access" $all) }}
  {{- $choices = concat $choices (list ""
    "Every user had access where no roles are listed. Now that takes a grant."
    "  To keep the old behaviour:  VENCEJO_AUTH_DEFAULT_ACCESS: allow"
    "  For the new one:            VENCEJO_AUTH_DEFAULT_ACCESS: closed") }}
{{- end }}

{{- $hasCatchAll := regexMatch "\\bprefix\\s*=\\s*(\"\"|'')" $config }}
{{- $index := regexFindAll "\\[\\[\\s*namespace\\s*]]" $config -1 | len }}
{{- range $name, $value := $env }}
  {{- if and (regexMatch "^VENCEJO_NAMESPACE_[0-9]+_PREFIX$" $name) (eq $value "") }}{{ $hasCatchAll = true }}{{ end }}
  {{- if hasKey $env (printf "VENCEJO_NAMESPACE_%d_PREFIX" $index) }}{{ $index = add1 $index }}{{ end }}
{{- end }}
{{- if and .Values.redis.enabled (not $hasCatchAll) }}
  {{- $choices = concat $choices (list ""
    "What Redis clients published to rooms without a namespace was stored. Now it is not."
    (printf "  To keep the old behaviour:  VENCEJO_NAMESPACE_%d_PREFIX: \"\"" $index)
    (printf "  For the new one, also:      VENCEJO_NAMESPACE_%d_STORE_REDIS_PUBLISHES: false" $index)) }}
{{- end }}

{{- if and (regexMatch "(refresh|subscribe|publish|rpc)_url|rpc_routes" $all) (not (regexMatch "hook_key|x-api-key" $all)) }}
  {{- $reference := "VENCEJO_AUTH_HOOK_KEY: {secretKeyRef: {name: %s, key: %s}}" }}
  {{- $choices = concat $choices (list ""
    "Hooks and RPC backends received the API key as X-API-Key. Now they only get auth.hook_key."
    (print "  To keep the old behaviour:  " (printf $reference $secretName "VENCEJO_AUTH_API_KEY"))
    (print "  For the new one:            " (printf $reference "YOUR_SECRET" "ITS_KEY"))) }}
{{- end }}

{{- if $choices }}
  {{- $problem := "This release relies on defaults that changed in version 0.7.0. Add each choice to `env` in your values." }}
  {{- fail (prepend $choices $problem | join "\n") }}
{{- end }}
{{- end }}
