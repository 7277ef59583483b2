{{- $name := include "keld.name" . -}}
{{- $values := default dict .Values.monitoring -}}
{{- $job := printf "%s/%s" .Release.Namespace $name -}}
{{- if $values.podMonitor }}
{{- if and .Values.users.secret (not $values.secret) (not (hasKey .Values.config "keld.http.access.control")) }}
{{- fail "with users.secret, monitoring.podMonitor needs monitoring.secret" }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  labels:
    {{- include "keld.labels" . | nindent 4 }}
    {{- with $values.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "keld.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      path: /metrics
      relabelings:
        - { action: replace, targetLabel: job, replacement: {{ quote $job }} }
      {{- with $values.secret }}
      basicAuth:
        username: { name: {{ . }}, key: username }
        password: { name: {{ . }}, key: password }
      {{- end }}
      {{- if include "keld.switch" (list . "console.https") }}
      scheme: https
      tlsConfig:
        serverName: {{ $name }}.{{ .Release.Namespace }}.svc
        ca:
          secret: { name: {{ .Values.tls.secret }}, key: ca.crt }
        {{- if and (ne .Values.tls.clientAuth "none") (not .Values.users.secret) }}
        {{- $own := required "with client certificates, monitoring.podMonitor needs monitoring.tlsSecret" $values.tlsSecret }}
        cert:
          secret: { name: {{ $own }}, key: tls.crt }
        keySecret: { name: {{ $own }}, key: tls.key }
        {{- end }}
      {{- end }}
{{- end }}
{{- if $values.rules }}
{{- if not $values.podMonitor }}
{{- fail "monitoring.rules needs monitoring.podMonitor" }}
{{- end }}
{{- /* Each metric gets a matcher for the job, so that two releases do not alert for each other. */}}
{{- $matcher := printf "job=%q" $job }}
{{- $rules := .Files.Get "alerts.yml" | replace `job="keld"` $matcher }}
{{- $rules = regexReplaceAll `(keld_\w+)\{` $rules (printf "${1}{%s," $matcher) }}
{{- $rules = regexReplaceAll `(keld_\w+)([\s\[)])` $rules (printf "${1}{%s}${2}" $matcher) }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels:
    {{- include "keld.labels" . | nindent 4 }}
    {{- with $values.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- $rules | nindent 2 }}
{{- end }}
