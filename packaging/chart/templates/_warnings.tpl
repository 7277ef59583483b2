{{- /* One line for each security value that protects less than its name suggests. */ -}}
{{- define "keld.warnings" -}}
{{- $asksForCertificates := ne .Values.tls.clientAuth "none" -}}
{{- if and $asksForCertificates (not .Values.tls.secret) }}
WARNING: tls.clientAuth has no effect without tls.secret.
{{- end }}
{{- range $name, $listener := .Values.listeners }}
{{- if or (eq $name "internal") $listener.enabled }}
{{- $protocol := include "keld.protocol" (dict "values" $.Values "own" $listener.protocol) }}
{{- if and $asksForCertificates (eq $protocol "SASL_SSL") (not $.Values.tls.clientAuthWithUsers) }}
WARNING: tls.clientAuth does not apply to the {{ $name }} listener, which asks only for a password. Set tls.clientAuthWithUsers=true.
{{- end }}
{{- if and $.Values.tls.secret (not (contains "SSL" $protocol)) }}
WARNING: the {{ $name }} listener is not encrypted, because its protocol is {{ $protocol }}.
{{- end }}
{{- if and $.Values.users.secret (not (contains "SASL" $protocol)) }}
WARNING: the {{ $name }} listener asks for no password, because its protocol is {{ $protocol }}.
{{- end }}
{{- end }}
{{- end }}
{{- if and .Values.users.secret (eq (include "keld.controllerProtocol" .) "PLAINTEXT") (lt (int .Values.users.controllerMigrationStep) 3) }}
WARNING: the controller port 9093 has no authentication, so any pod that reaches it can change the cluster. On a new cluster, set users.authenticateControllers=true. On a running one, upgrade with users.controllerMigrationStep={{ add1 (int .Values.users.controllerMigrationStep) }} once all pods are updated and ready; step 3 closes the port.
{{- end }}
{{- if and .Values.tls.secret (not (default dict .Values.console).https) (not (hasKey .Values.config "keld.http.listeners")) }}
WARNING: the console and the REST proxy on port 9464 are not encrypted. Set console.https=true.
{{- end }}
{{- range $option, $value := dict "keld.remote.secret.access.key" "objectStore.secret" "keld.remote.session.token" "objectStore.secret" "keld.console.oidc.client.secret" "console.oidcSecret" }}
{{- if and (hasKey $.Values.config $option) (not (hasPrefix "${" (toString (get $.Values.config $option)))) }}
WARNING: {{ $option }} is stored in a ConfigMap. Move it to the Secret {{ $value }}.
{{- end }}
{{- end }}
{{- end -}}
