{{- /* The parts that the pods of nodes, SQL servers and jobs share. */ -}}

{{- define "keld.serviceAccount" -}}
{{- with .Values.serviceAccount -}}
{{- if .create }}{{ .name | default (include "keld.name" $) }}{{ else }}{{ default "" .name }}{{ end -}}
{{- end -}}
{{- end -}}

{{- /* A map as YAML, with booleans and numbers as strings, which annotations must be. */ -}}
{{- define "keld.strings" -}}
{{- $strings := dict -}}
{{- range $key, $value := . -}}
{{- $isScalar := has (kindOf $value) (list "bool" "float64" "int64") -}}
{{- $_ := set $strings $key (ternary (include "keld.option" $value) $value $isScalar) -}}
{{- end -}}
{{- toYaml $strings -}}
{{- end -}}

{{- define "keld.pod" -}}
# Kubernetes would set variables for each service, some of which look like options.
enableServiceLinks: false
securityContext:
  {{- if .Values.podSecurityContext }}
  {{- $context := deepCopy .Values.podSecurityContext }}
  {{- /* Without fsGroup, the user can neither read the TLS files nor write to the volume. */}}
  {{- if and $context.runAsUser (not (hasKey $context "fsGroup")) }}
  {{- $_ := set $context "fsGroup" (default $context.runAsUser $context.runAsGroup | int64) }}
  {{- $_ := set $context "fsGroupChangePolicy" (default "OnRootMismatch" $context.fsGroupChangePolicy) }}
  {{- end }}
  {{- toYaml $context | nindent 2 }}
  {{- else }}
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
  {{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations:
  {{- toYaml . | nindent 2 }}
{{- end }}
volumes:
  {{- with .Values.tls.secret }}
  - name: tls
    secret:
      secretName: {{ . }}
      defaultMode: 0440
  {{- end }}
  - name: tmp
    emptyDir: {}
  - name: config
    configMap:
      name: {{ include "keld.name" . }}
  {{- range .Values.extraVolumes }}
  {{- if or (has .name (list "tmp" "config" "data")) (and $.Values.tls.secret (eq (toString .name) "tls")) }}
  {{- fail (printf "extraVolumes: the chart has a volume %s itself: choose another name" .name) }}
  {{- end }}
  {{- end }}
  {{- with .Values.extraVolumes }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end -}}

{{- define "keld.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end -}}

{{- define "keld.mounts" -}}
# The root file system is read-only, and Kerberos keeps its replay cache here.
- name: tmp
  mountPath: /tmp
- name: config
  mountPath: /mnt/shared/config
  readOnly: true
{{- if .Values.tls.secret }}
- name: tls
  mountPath: /etc/kafka/tls
  readOnly: true
{{- end }}
{{- with .Values.extraVolumeMounts }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{- /* The variable that client.properties refers to. */ -}}
{{- define "keld.password" -}}
- name: KAFKA_INTER_BROKER_PASSWORD
  valueFrom:
    secretKeyRef:
      name: {{ .Values.users.secret }}
      key: {{ include "keld.nodeUser" . }}-password
{{- end -}}

{{- /* Labels for pods that are not nodes, which the Services and the disruption budget must not select. */ -}}
{{- define "keld.clientLabels" -}}
app.kubernetes.io/name: keld-{{ last . }}
app.kubernetes.io/instance: {{ (first .).Release.Name }}
{{- end -}}
