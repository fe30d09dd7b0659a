# Prints `P ADDRESS NAMESPACE POD` for each address in containerd's files of the pods' networks. Each file is one line of JSON.

function argument(name) {
  return match($0, "\\[\"" name "\",\"[a-z0-9.-]+\"\\]") ? substr($0, RSTART + length(name) + 5, RLENGTH - length(name) - 7) : "?"
}
{
  namespace = argument("K8S_POD_NAMESPACE")
  pod = argument("K8S_POD_NAME")
  # The pod's annotations come before the result, and their owner chooses them.
  rest = $0
  if (!sub(/.*"ips":\[\{/, "", rest)) next
  for (; match(rest, /"address":"[0-9a-f.:]+/); rest = substr(rest, RSTART + RLENGTH))
    print "P", substr(rest, RSTART + 11, RLENGTH - 11), namespace, pod
}
