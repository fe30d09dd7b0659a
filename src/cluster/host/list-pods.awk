# Reads results that libcni has cached, one line each. Prints `ID NETNS ADDRESSES NAMESPACE NAME UID` of each pod.
# ADDRESSES is that of IPv4, and if dual-stack a comma and that of IPv6.
# The pod's annotations are in there too, and its owner chooses their keys. So the first match counts for what stands
# before them, and the last one for the result, which stands after them.

function after(text, key,   at, rest) {
  at = index(text, key)
  if (at == 0) return ""
  rest = substr(text, at + length(key))
  return match(rest, /^[-A-Za-z0-9.\/]+/) ? substr(rest, 1, RLENGTH) : ""
}
{
  result = $0
  while ((at = index(result, "\"result\":{")) > 0) result = substr(result, at + 10)
  address = match(result, /"address":"[0-9.]+\//) ? substr(result, RSTART + 11, RLENGTH - 12) : ""
  if (address != "" && match(result, /"address":"[0-9a-f]*:[0-9a-f:]*\//)) address = address "," substr(result, RSTART + 11, RLENGTH - 12)
  line = after($0, "\"containerId\":\"") " " after(result, "\"sandbox\":\"") " " address " " \
    after($0, "[\"K8S_POD_NAMESPACE\",\"") " " after($0, "[\"K8S_POD_NAME\",\"") " " after($0, "[\"K8S_POD_UID\",\"")
  if (split(line, words, " ") == 6) print line
}
