# Prints the strings that a TOML file gives to the keys that match `key`, if their line or their table's name matches `within`.
!open && /^[ \t]*\[/ { table = $0; next }
/^[ \t]*#/ { next }
{ line = $0 }
!open && (table line) ~ within && match(line, "(^|[ \t.{,])(" key ")[ \t]*=") {
  line = substr(line, RSTART + RLENGTH)
  open = 1
  is_list = line ~ /^[ \t]*\[/
}
open {
  while (match(line, /"[^"]*"|\047[^\047]*\047/)) {
    if (RLENGTH > 2) print substr(line, RSTART + 1, RLENGTH - 2)
    line = substr(line, RSTART + RLENGTH)
  }
  if (!is_list || line ~ /\]/) open = 0
}
