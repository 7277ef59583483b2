{{- $name := printf "%s-sql" (include "keld.name" .) -}}
{{- $sql := default dict .Values.sql -}}
{{- if $sql.replicas }}
{{- $protocol := include "keld.protocol" (dict "values" .Values "own" .Values.listeners.internal.protocol) }}
{{- if eq (contains "SASL" $protocol) (not (not $sql.allowAnonymous)) }}
{{- fail "sql.replicas needs either users.secret or sql.allowAnonymous" }}
{{- end }}
{{- if not (or $sql.allowAnonymous .Values.tls.secret) }}
{{- fail "sql.replicas needs tls.secret, because clients send their passwords" }}
{{- end }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels:
    {{- include "keld.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "keld.clientLabels" (list . "sql") | nindent 4 }}
  ports:
    - name: sql
      port: 5433
      targetPort: sql
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels:
    {{- include "keld.labels" . | nindent 4 }}
spec:
  replicas: {{ int $sql.replicas }}
  selector:
    matchLabels:
      {{- include "keld.clientLabels" (list . "sql") | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "keld.clientLabels" (list . "sql") | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        keld/config: {{ include "keld.client" . | sha256sum }}
        {{- with .Values.podAnnotations }}
        {{- include "keld.strings" . | nindent 8 }}
        {{- end }}
    spec:
      automountServiceAccountToken: false
      {{- include "keld.pod" . | nindent 6 }}
      containers:
        - name: sql
          {{- include "keld.container" . | nindent 10 }}
          command: [keld, sql, --serve]
          args:
            - --command-config=/mnt/shared/config/client.properties
            - --listen=0.0.0.0:5433
            - --state-dir=/tmp/state
            {{- if $sql.allowAnonymous }}
            - --allow-anonymous
            {{- end }}
            {{- if .Values.tls.secret }}
            - --tls-certificate=/etc/kafka/tls/tls.crt
            - --tls-key=/etc/kafka/tls/tls.key
            {{- end }}
          {{- if .Values.users.secret }}
          env:
            {{- include "keld.password" . | nindent 12 }}
          {{- end }}
          volumeMounts:
            {{- include "keld.mounts" . | nindent 12 }}
          ports:
            - name: sql
              containerPort: 5433
          readinessProbe:
            tcpSocket:
              port: sql
          resources:
            {{- toYaml (default dict $sql.resources) | nindent 12 }}
{{- end }}
