{{- if and .Values.hubble.relay.enabled (not .Values.hubble.enabled) }}
  {{- fail "Relay requires .Values.hubble.enabled=true" }}
{{- end }}
{{- if eq .Values.password "too-weak-1" }}
  {{- fail (printf "password must not be %s" .Values.password) }}
{{- end }}
apiVersion: apps/v1
kind: DaemonSet
metadata: { name: cilium }
spec:
  template:
    spec:
      nodeSelector: {{ toJson .Values.nodeSelector }}
      containers:
        - image: {{ .Values.image.repository }}:v{{ .Chart.Version }}
          args: ["{{ .Values.cgroup.autoMount.enabled }}", "{{ .Values.MTU }}"]
        {{- if .Values.hubble.relay.enabled }}
        - image: relay
        {{- end }}
{{- if .Values.monitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: { name: cilium }
{{- end }}
