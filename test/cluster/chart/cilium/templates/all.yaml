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
      {{- if .Values.encryption.enabled }}
      volumes: [{ name: keys, secret: { secretName: {{ .Values.encryption.secret }} } }]
      {{- end }}
      containers:
        - name: cilium-agent
          image: {{ .Values.image.repository }}:v{{ .Chart.Version }}
          imagePullPolicy: {{ if .Values.development }}Always{{ else }}IfNotPresent{{ end }}
          {{- if and .Values.k8sServiceHost (not .Values.inCluster) }}
          env:
            - { name: KUBERNETES_SERVICE_HOST, value: "{{ .Values.k8sServiceHost }}" }
            - { name: KUBERNETES_SERVICE_PORT, value: "{{ .Values.k8sServicePort }}" }
          {{- end }}
          args: ["{{ .Values.cgroup.autoMount.enabled }}", "{{ .Values.MTU }}"]
        {{- if .Values.hubble.relay.enabled }}
        - { image: relay, imagePullPolicy: IfNotPresent }
        {{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: cilium-config
data:
  auto-direct-node-routes: "{{ or .Values.direct false }}"
  kube-proxy-replacement: "{{ or .Values.kubeProxyReplacement false }}"
{{- if .Values.monitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: { name: cilium }
{{- end }}
