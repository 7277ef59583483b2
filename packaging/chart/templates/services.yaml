{{- $top := . -}}
{{- $name := include "keld.name" . -}}
{{- $external := .Values.listeners.external -}}
{{- $port := int .Values.listeners.internal.port -}}
# The bootstrap Service for clients.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels:
    {{- include "keld.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "keld.selector" . | nindent 4 }}
  ports:
    - name: kafka
      port: {{ $port }}
      targetPort: kafka
---
# The headless Service that gives each node a DNS name.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels:
    {{- include "keld.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Nodes must resolve each other before they are ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "keld.selector" . | nindent 4 }}
  ports:
    - name: kafka
      port: {{ $port }}
    - name: controller
      port: 9093
{{- if $external.enabled }}
{{- if and (eq $external.type "NodePort") (gt (int .Values.brokers) 10) }}
{{- fail "listeners.external.type: NodePort supports at most ten brokers; use LoadBalancer for more" }}
{{- end }}
{{- $sets := list (dict "name" $name "prefix" "" "replicas" (int .Values.nodes)) -}}
{{- $sets = append $sets (dict "name" (printf "%s-broker" $name) "prefix" "10" "replicas" (int .Values.brokers)) -}}
{{- range $set := $sets }}
{{- range $index := until $set.replicas }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $set.name }}-{{ $index }}-external
  labels:
    {{- include "keld.labels" $top | nindent 4 }}
  {{- with $external.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $external.type }}
  publishNotReadyAddresses: true
  selector:
    {{- include "keld.selector" $top | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $set.name }}-{{ $index }}
  ports:
    - name: external
      port: 9094
      targetPort: external
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ include "keld.prefix" (dict "external" $external "set" $set) }}{{ $index }}
      {{- end }}
{{- end }}
{{- end }}
{{- end }}
