{{- /*
Not empty if a switch is on. It takes a list of the root context and the switch's name.
Each row has the name, the explicit value, and the default from edition 5 on. Before, all are off.
*/ -}}
{{- define "keld.switch" -}}
{{- $name := last . -}}
{{- with first . -}}
{{- $tls := .Values.tls.secret -}}
{{- $users := .Values.users.secret -}}
{{- $rows := dict
  "console.https"                 (list (default dict .Values.console).https   $tls)
  "dynamicQuorum"                 (list .Values.dynamicQuorum                  true)
  "generateClusterId"             (list .Values.generateClusterId              true)
  "tls.clientAuthWithUsers"       (list .Values.tls.clientAuthWithUsers        (and $tls (ne .Values.tls.clientAuth "none")))
  "users.authenticateControllers" (list .Values.users.authenticateControllers  $users)
  "users.sync"                    (list .Values.users.sync                     $users)
-}}
{{- $row := get $rows $name -}}
{{- if kindIs "bool" (first $row) -}}
{{- if first $row }}true{{ end -}}
{{- else if and (ge (int (default 4 .Values.edition)) 5) (last $row) -}}
true
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "keld.gracePeriod" -}}
{{- .Values.terminationGracePeriodSeconds | default (ge (int (default 4 .Values.edition)) 5 | ternary 86400 300) | int -}}
{{- end -}}
