#!/bin/sh
# Runs on the operator's machine, as ssh's SSH_ASKPASS. It has ssh's stderr and stdin, which lead to migrate.

# Questions for yes or no, such as whether a key shall be added to the agent.
[ "$SSH_ASKPASS_PROMPT" != confirm ] || exit 1
printf '\n%s %s %s\n' "$MIGRATE_QUESTION" "${SSH_ASKPASS_PROMPT:-secret}" "$1" >&2
[ "$SSH_ASKPASS_PROMPT" = none ] || { IFS= read -r answer && printf '%s\n' "$answer"; }
