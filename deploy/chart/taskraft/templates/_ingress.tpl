{{- /* Is not empty if the chart creates an Ingress for Traefik. */}}
{{- define "taskraft.usesTraefik" -}}
{{- with .Values.ingress }}
{{- if and .host (eq (.controller | default "nginx") "traefik") }}true{{ end }}
{{- end }}
{{- end }}
