# shellcheck shell=sh
# The file with which an init container of Cilium keeps rp_filter off, and its name while a guard holds the agent down.
# systemd-sysctl reads only names that end in .conf.

# shellcheck disable=SC2034 # each script that includes this uses what it needs
sysctl_file=/etc/sysctl.d/99-zzz-override_cilium.conf held_sysctl_file=/etc/sysctl.d/99-zzz-override_cilium.held-by-cni-migrate
