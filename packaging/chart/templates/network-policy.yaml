{{- if (default dict .Values.networkPolicy).enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "keld.name" . }}
  labels:
    {{- include "keld.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "keld.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              {{- include "keld.selector" . | nindent 14 }}
    # Every port but the controllers', because pipes and `config` can open more.
    - ports:
        - { protocol: TCP, port: 1, endPort: 9092 }
        - { protocol: TCP, port: 9094, endPort: 65535 }
        - { protocol: UDP, port: 1, endPort: 65535 }
{{- end }}
