{{- $account := include "keld.serviceAccount" . -}}
{{- $values := default dict .Values.serviceAccount -}}
{{- if $values.create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ quote $account }}
  labels:
    {{- include "keld.labels" . | nindent 4 }}
  {{- with $values.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- else if $values.annotations }}
{{- fail "serviceAccount.annotations needs serviceAccount.create" }}
{{- end }}
{{- if .Values.rackLabel }}
{{- $role := printf "%s:%s:read-nodes" .Release.Namespace (include "keld.name" .) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $role }}
  labels:
    {{- include "keld.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $role }}
  labels:
    {{- include "keld.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $role }}
subjects:
  - kind: ServiceAccount
    name: {{ required "rackLabel needs serviceAccount.create or serviceAccount.name" $account | quote }}
    namespace: {{ quote .Release.Namespace }}
{{- end }}
