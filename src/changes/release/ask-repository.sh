# shellcheck shell=sh
# Asks for the index of the chart repository $1, and prints curl's exit code. K3s, the process $2, gives its Job its own proxy.
while IFS= read -r setting; do
  [ -z "$setting" ] || export "${setting?}"
done <<END
$(tr '\0' '\n' <"/proc/$2/environ" | grep -iE '^(https|all|no)_proxy=')
END
curl -q --fail --silent --location --range 0-0 --max-time 10 --output /dev/null --url "${1%/}/index.yaml"
echo "$?"
