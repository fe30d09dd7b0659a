# shellcheck shell=sh
# Facts "logins": whether a server's configured tokens are those that it runs with. They are compared here, by the shell
# itself, so none leaves the node or becomes an argument. Runs after facts/prelude.sh. Changes nothing.
# shellcheck disable=SC2154 # find-k3s.sh sets k3s_data and k3s_role

# The password in the token that K3s would start with. $1: the flag. $2: its variable. $3: its user. $4: its short name.
# K3s takes the token of another user as a password, with all its text: EnsureUser in pkg/passwd/passwd.go.
configured_password() {
  file=$(setting "$1-file")
  [ -n "$file" ] || file=$(variable "$2_FILE" | tail -n 1)
  if [ -n "$file" ]; then
    given=$(head -c 4096 -- "$file" 2>/dev/null | tr -d '\r\n')
    given=${given:-?}
  else
    given=$(setting "$1" "${4-}")
    [ -n "$given" ] || given=$(variable "$2" | tail -n 1)
  fi
  case $given in K10*"::$3:"*) given=${given#*"::$3:"} ;; esac
  printf %s "$given"
}
password_in_force() { sed -n "s/,$1,$1,[^,]*\$//p" "$k3s_data/server/cred/passwd" 2>/dev/null; }
# Quotes and variables are read only roughly here, so a difference counts only between plain texts.
compared() {
  if [ -z "$2" ]; then echo unknown
  elif [ "$1" = "$2" ]; then echo same
  else case $1$2 in *[!A-Za-z0-9_.+/=:@-]*) echo unknown ;; *) echo changed ;; esac; fi
}
logins() {
  in_force=$(password_in_force server)
  of_server=$(configured_password token K3S_TOKEN server t)
  of_agent=$(configured_password agent-token K3S_AGENT_TOKEN node)
  # Without a token, K3s keeps the one that it has. Without an agent token, agents use the server's.
  compared "${of_server:-$in_force}" "$in_force"
  compared "${of_agent:-$in_force}" "$(password_in_force node)"
}
[ "$k3s_role" != server ] || emit logins.compared logins
