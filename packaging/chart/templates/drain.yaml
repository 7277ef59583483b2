{{- $name := include "keld.name" . -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace (printf "%s-broker" $name) -}}
{{- $running := dig "spec" "replicas" 0 $set | int -}}
{{- if gt $running (int .Values.brokers) }}
# Moves the replicas off the brokers that this upgrade removes. If it fails, no pod is changed.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-drain
  labels:
    {{- include "keld.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  template:
    metadata:
      labels:
        {{- include "keld.clientLabels" (list . "drain") | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      {{- include "keld.pod" . | nindent 6 }}
      containers:
        - name: drain
          {{- include "keld.container" . | nindent 10 }}
          command: [keld, cluster, drain]
          args:
            - --command-config=/mnt/shared/config/client.properties
            {{- range untilStep (int .Values.brokers) $running 1 }}
            - "10{{ . }}"
            {{- end }}
          {{- if .Values.users.secret }}
          env:
            {{- include "keld.password" . | nindent 12 }}
          {{- end }}
          volumeMounts:
            {{- include "keld.mounts" . | nindent 12 }}
          resources:
            requests: { cpu: 100m, memory: 256Mi }
{{- end }}
