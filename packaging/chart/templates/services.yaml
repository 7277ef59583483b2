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
    {{- include "keld.brokerSelector" . | nindent 4 }}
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
{{- if (default dict .Values.registry).enabled }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-registry
  labels:
    {{- include "keld.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "keld.brokerSelector" . | nindent 4 }}
  ports:
    - name: registry
      port: 8081
      targetPort: registry
{{- end }}
{{- if (default dict $external.bootstrap).enabled }}
{{- if not $external.enabled }}
{{- fail "listeners.external.bootstrap needs listeners.external.enabled" }}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-external
  labels:
    {{- include "keld.labels" . | nindent 4 }}
  {{- with $external.bootstrap.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $external.type }}
  selector:
    {{- include "keld.brokerSelector" . | nindent 4 }}
  ports:
    - name: external
      port: 9094
      targetPort: external
      {{- with $external.bootstrap.nodePort }}
      nodePort: {{ int . }}
      {{- end }}
{{- end }}
{{- if $external.enabled }}
{{- if and (eq $external.type "NodePort") (gt (int .Values.brokers) 10) }}
{{- fail "listeners.external.type: NodePort supports at most ten brokers; use LoadBalancer for more" }}
{{- end }}
{{- $sets := list (dict "name" $name "prefix" "" "replicas" (ternary (int .Values.nodes) 0 (not .Values.dedicatedControllers))) -}}
{{- $sets = append $sets (dict "name" (printf "%s-broker" $name) "prefix" "10" "replicas" (int .Values.brokers)) -}}
{{- $ids := list }}
{{- range $set := $sets }}
{{- range $index := until $set.replicas }}
{{- $nodePort := printf "%s%d" (include "keld.prefix" (dict "external" $external "set" $set)) $index }}
{{- $bootstrap := default dict $external.bootstrap }}
{{- if and $bootstrap.enabled (eq $external.type "NodePort") (eq (int $bootstrap.nodePort) (int $nodePort)) }}
{{- fail (printf "listeners.external.bootstrap.nodePort: %s is the port of %s-%d: choose another" $nodePort $set.name $index) }}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $set.name }}-{{ $index }}-external
  labels:
    {{- include "keld.labels" $top | nindent 4 }}
  {{- $id := printf "%s%d" $set.prefix $index }}
  {{- $ids = append $ids $id }}
  {{- with merge dict (dig $id dict (default dict $external.nodeAnnotations)) (default dict $external.annotations) }}
  annotations:
    {{- range $key, $value := . }}
    {{ $key }}: {{ toString $value | replace "{index}" $id | quote }}
    {{- end }}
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
      nodePort: {{ $nodePort }}
      {{- end }}
{{- end }}
{{- end }}
{{- range $id, $_ := $external.nodeAnnotations }}
{{- if not (has $id $ids) }}
{{- fail (printf "listeners.external.nodeAnnotations: node %s has no external Service; the brokers are %s" $id (join ", " $ids)) }}
{{- end }}
{{- end }}
{{- end }}
