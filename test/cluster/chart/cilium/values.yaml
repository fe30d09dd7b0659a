image: { repository: quay.io/cilium/cilium }
hubble:
  enabled: true
  relay: { enabled: false }
cgroup:
  autoMount: { enabled: true }
nodeSelector: { kubernetes.io/os: linux }
monitor: false
password: ''
encryption: { enabled: false, secret: cilium-ipsec-keys }
