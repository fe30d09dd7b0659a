# shellcheck shell=sh
# Prints `NAMESPACE/POD ADDRESS NETWORK-NAMESPACE` for each sandbox that got its network in the last two minutes, the oldest first.
# Changes nothing.   $1: libcni's cache, with one line of JSON for each sandbox and link.
# The files also have the pods' annotations. Those may be secret, and may have any key, but their values are strings: so the
# last `"result":{` is libcni's own.

[ -d "$1" ] || exit 0
find "$1" -name '*-eth0' -mmin -2 -printf '%T@ %p\n' 2>/dev/null | sort -n | while read -r _ file; do
  cat "$file" 2>/dev/null
  echo
done | awk '
  function after(start, text) {
    text = index(text, start) ? substr(text, index(text, start) + length(start)) : ""
    sub(/".*/, "", text)
    return text
  }
  {
    pod = after("[\"K8S_POD_NAMESPACE\",\"", $0) "/" after("[\"K8S_POD_NAME\",\"", $0)
    if (sub(/.*"result":[{]/, "")) print pod, after("\"address\":\"", $0), after("\"sandbox\":\"", $0)
  }'
