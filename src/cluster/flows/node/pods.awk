# Keeps the last pod of each address, from lines `pod ADDRESS NAME SINCE SANDBOX NETNS`.

# Addresses of IPv6 never come round again. Pods that run are listed again at each change, so those that ended first go first.
function print_pods(   i) {
  for (i = 1; i <= listings; i++) if (last_listing[listed[i]] == i && pod_addresses-- <= 1000) print pods[listed[i]]
}

$1 == "pod" {
  if (!($2 in pods)) pod_addresses++
  if (sandboxes[$2] != $5) { pods[$2] = $0; names[$2] = $3; sandboxes[$2] = $5; namespaces[$2] = $6 }
  listed[++listings] = $2; last_listing[$2] = listings
}
