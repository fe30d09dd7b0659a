# Removes the values of secrets from K3s' texts: unit files, `systemctl show`, environment files, YAML and JSON
# configuration. It runs on the node, so no secret leaves it. Everything else stays byte for byte.
#
# Masked are -t, --datastore-endpoint, --etcd-s3-*, and whatever is named like a secret (--agent-token, ca-password): in
# arguments (`--k=v`, `--k v`, quoted, the value on the next line), as keys (also in comments, lists and blocks), and as
# variables. Also passwords in URLs, and K3s' tokens anywhere. `token-file` and its like name a file and stay.

# Length of the value at the start of s: in quotes as a shell reads them, or up to a blank. before: the quote before it.
# done: the line up to the value.
function valueLength(s, before, done) {
  if (before == "\"") { match(s, /^([^"\\]|\\.)*/); return RLENGTH }
  if (before == "'") { match(s, /^([^']|'\\'')*/); return RLENGTH }
  if (match(s, /^"([^"\\]|\\.)*"/)) return RLENGTH
  if (match(s, /^'([^']|'\\'')*'/)) return RLENGTH
  # In YAML's [a, b], an entry without quotes ends at a comma or at the bracket.
  gsub(/"([^"\\]|\\.)*"|'[^']*'/, "", done)
  if (inList && done !~ /["'#]/) match(s, /^[^],]*/)
  else match(s, /^[^ \t]*/)
  return RLENGTH
}
function arguments(s,   done, head, before, length_) {
  done = ""
  while (match(s, "(^|[ \t\"'=])--?(" keys "|t)(=|[\"']?[ \t]+)")) {
    head = substr(s, RSTART, RLENGTH)
    before = head ~ /=$/ ? substr(head, 1, 1) : ""
    if (before != "\"" && before != "'") before = ""
    done = done substr(s, 1, RSTART + RLENGTH - 1)
    s = substr(s, RSTART + RLENGTH)
    if (s ~ /^\\$/) { nextLine = 1; return done s }
    length_ = valueLength(s, before, done)
    done = done "***"
    s = substr(s, length_ + 1)
  }
  return done s
}
function variables(s,   done, head, quote) {
  done = ""
  while (match(s, "(^|[ \t\"'=,[])[A-Za-z0-9_-]*(" names "|" toupper(names) "|DATASTORE_ENDPOINT)=")) {
    head = substr(s, RSTART, RLENGTH)
    quote = substr(head, 1, 1)
    done = done substr(s, 1, RSTART + RLENGTH - 1) "***"
    s = substr(s, RSTART + RLENGTH)
    # In a file of variables the value is the rest of the line; elsewhere it is a word.
    if (done ~ /^(export )?[A-Z0-9_]*=[*]*$/) return done
    s = substr(s, valueLength(s, quote == "\"" || quote == "'" ? quote : "", done) + 1)
  }
  return done s
}
function flow(s,   done) {
  done = ""
  while (match(s, "[\"'{, \t](" keys ")[\"']?[+]?[\"']?[ \t]*:[ \t]*")) {
    done = done substr(s, 1, RSTART + RLENGTH - 1) "\"***\""
    s = substr(s, RSTART + RLENGTH)
    if (match(s, /^"([^"\\]|\\.)*"/) || match(s, /^'([^']|'')*'/) || match(s, /^[^,}]*/)) s = substr(s, RLENGTH + 1)
  }
  return done s
}
BEGIN {
  names = "token|secret|password|passwd|passphrase|credentials?|[_-](key|pass|pwd|auth)"
  keys = "[a-z0-9-]*(" names ")|datastore-endpoint|etcd-s3-[a-z-]+"
  indent = -1
}
{
  match($0, /^[ \t]*/)
  own = RLENGTH
  # Lines that are indented below a secret key belong to its value. So does a list at the key's own depth.
  if (indent >= 0) {
    if ($0 ~ /^[ \t]*$/) { print; next }
    if (own > indent || (own == indent && substr($0, own + 1, 1) == "-")) { print substr($0, 1, own) "# ***"; next }
    indent = -1
  }
  line = $0
  if (line ~ /^[ \t]*(["']?[a-z0-9+-]+["']?[ \t]*:[ \t]+)?\[/) inList = 1
  if (nextLine) {
    nextLine = 0
    rest = substr(line, own + 1)
    line = substr(line, 1, own) "***" substr(rest, valueLength(rest, "") + 1)
  } else if (line ~ /^[ \t]*[{]/) {
    line = flow(line)
  } else if (match(line, "^[ \t#]*[\"']?(" keys ")[\"']?[+]?[\"']?[ \t]*:([ \t]|$)")) {
    comma = line ~ /,[ \t]*$/ ? "," : ""
    if (substr(line, own + 1, 1) != "#") indent = own
    line = substr(line, 1, RLENGTH)
    sub(/:$/, ": ", line)
    line = line "\"***\"" comma
  } else {
    line = variables(arguments(line))
  }
  gsub(/:\/\/[^\/@ \t]*:[^\/@ \t]*@/, "://***@", line)
  gsub(/K10[0-9a-fA-F]+::[^ \t"',]+/, "K10***", line)
  if (line ~ /][ \t\r,]*(#.*)?$/) inList = 0
  print line
}
