# shellcheck shell=sh
# In K3s' helm image: prints the chart of version $2 from the repository $1, in base64.
set -e
cd
helm pull cilium --repo "$1" --version "$2" >&2
base64 ./*.tgz
